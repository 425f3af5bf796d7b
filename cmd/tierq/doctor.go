package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examination is one run of the doctor. It fetches what package doctor judges, and adds the checks of /stats.
type examination struct {
	doctor.Examination
	prefix string        // goes before each subject: the tenant whose queues are being examined
	waited time.Duration // for shards that stand still
}

const (
	resultOK   = doctor.OK
	resultWarn = doctor.Warn
	resultFail = doctor.Fail
)

// check notes one assertion about one subject.
func (d *examination) check(name, subject string, ok bool, bad, format string, args ...any) {
	d.Check(name, d.prefix+subject, ok, bad, format, args...)
}

// table has for each check one row for all subjects that passed, and one for each that did not.
func (d *examination) table() *table {
	t := newTable("CHECK", "RESULT", "SUBJECT", "DETAIL")
	for name, passed := range d.Checks() {
		if passed > 0 {
			t.add(name, resultOK, fmt.Sprint(passed), "")
		}
		for _, f := range d.Findings() {
			if f.Check == name {
				t.add(f.Check, f.Result, f.Subject, f.Detail)
			}
		}
	}
	return t
}

func (d *examination) failed() int {
	n := 0
	for _, f := range d.Findings() {
		if f.Result == resultFail {
			n++
		}
	}
	return n
}

func doctorCommand(a *app) *cobra.Command {
	var admin, clock string
	var yes bool
	c := &cobra.Command{
		Use:   "doctor [QUEUE...]",
		Short: "check the invariants of the fleet, its queues and groups; exit 4 when one does not hold",
		Long: "Check what must hold at any moment: that hosts answer, that queues have leaders, quorums and copies,\n" +
			"that replicas are equal and none is quarantined, that every group has one home, and that its counters\n" +
			"add up. --admin names the hosts' admin listeners, whose\n" +
			"/stats are read at one applied index per shard; without it the sums are not checked.\n\n" +
			"An operator who names neither queues nor --tenant gets all tenants examined, " +
			"with subjects like TENANT/QUEUE.\n\n" +
			"--accept-clock HOST is for a host that refuses calls with CLOCK_SKEW although its clock is right: it shows the clock and, with --yes,\n" +
			"makes the host take it up until it starts again. Delays and TTLs of that host's partitions go by that clock from then on.",
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, q := range args {
				if err := checkName("queue", q); err != nil {
					return err
				}
			}
			if clock != "" {
				return a.acceptClock(cmd.Context(), clock, yes)
			}
			return a.examine(cmd.Context(), args, splitList(admin))
		},
	}
	c.Flags().StringVar(&clock, "accept-clock", "", "the full host that is to take its clock up as it is; nothing is checked")
	c.Flags().BoolVar(&yes, "yes", false, "with --accept-clock: do it, after a look without")
	c.Flags().StringVar(&admin, "admin", os.Getenv("TIERQ_ADMIN"), "admin addresses of full hosts, separated by commas (env TIERQ_ADMIN)")
	return c
}

func splitList(s string) []string {
	var out []string
	for _, x := range strings.Split(s, ",") {
		if x = strings.TrimSpace(x); x != "" {
			out = append(out, x)
		}
	}
	return out
}

// examine gives the fleet, and then each tenant, a minute, unless --timeout bounds the whole.
func (a *app) examine(ctx context.Context, names, admin []string) error {
	ctx, cancel := a.withinTimeout(ctx)
	defer cancel()
	d := new(examination)
	var tenants []string
	err := a.withClientFor(ctx, time.Minute, func(ctx context.Context, c *client.Client) (err error) {
		tenants, err = a.examineWhole(ctx, c, d, len(names) == 0)
		return err
	})
	if err != nil {
		return err
	}
	var queues []examinedQueue
	var unread error
	for _, tenant := range tenants {
		in := a.as(tenant)
		if d.AllTenants {
			d.prefix = backup.FullName(tenant, "")
		}
		err := in.withClientFor(ctx, time.Minute, func(ctx context.Context, c *client.Client) error {
			found, err := in.examineQueues(ctx, c, d, names)
			queues = append(queues, found...)
			return err
		})
		if d.prefix = ""; err == nil {
			continue
		}
		if len(tenants) == 1 {
			return a.inTenant(tenant, err)
		}
		// One tenant's trouble must not hide the findings about the others.
		d.check("queues", tenant, false, resultFail, "some of the tenant's queues are left out: %v", err)
		unread = cmp.Or(unread, a.inTenant(tenant, err))
	}
	d.examineStats(ctx, admin, queues)
	if err := cmp.Or(a.print(d.table()), unread); err != nil {
		return err
	}
	if n := d.failed(); n > 0 {
		return &checkError{fmt.Sprintf("%d checks failed: see the rows that say fail", n)}
	}
	return nil
}

// examinedQueue is a queue as /stats knows it.
type examinedQueue struct {
	fullName string
	id       uint64
}

// examineQueues checks some queues of c's tenant, or all if none is named.
func (a *app) examineQueues(
	ctx context.Context, c *client.Client, d *examination, names []string,
) (found []examinedQueue, err error) {
	all := len(names) == 0
	if all {
		qs, err := c.ListQueues(ctx, "")
		if err != nil {
			return nil, err
		}
		for _, q := range qs {
			names = append(names, q.Name)
		}
	}
	groups := knownGroups{}
	for _, name := range names {
		switch id, err := a.examineOne(ctx, c, d, name, groups); {
		case all && code.Is(err, code.UnknownQueue): // deleted since it was listed
		case err != nil:
			return found, err
		default:
			found = append(found, examinedQueue{backup.FullName(a.auth.tenant, name), id})
		}
	}
	d.Loops(a.auth.tenant, names, func(queue string) []*tierqv1.Group { return groups.of(ctx, c, queue) })
	return found, nil
}

// examineOne checks a queue, notes its groups, and returns its id.
func (a *app) examineOne(
	ctx context.Context, c *client.Client, d *examination, name string, groups knownGroups,
) (uint64, error) {
	located, err := c.LocateQueue(ctx, name)
	if err != nil {
		return 0, err
	}
	q := &tierqv1.Queue{Name: name, Id: located.Id, Partitions: located.Partitions}
	stalled := slices.ContainsFunc(q.Partitions, d.StandsStill)
	reading, done := d.patience(ctx, stalled)
	described, gs, unread := a.describeWhole(reading, c, name)
	done()
	switch {
	case unread == nil:
		q = described
	case code.Is(unread, code.UnknownQueue) || !stalled:
		return 0, unread
	default:
		d.check("groups", name, false, resultFail, "not examined, because a partition stands still")
	}
	d.Queue(a.auth.tenant, q, gs)
	groups[name] = gs
	if unread == nil {
		if growths, err := c.Growths(ctx, name); err == nil { // hosts of an earlier version do not tell
			d.Growths(a.auth.tenant, name, growths)
		}
	}
	d.NextLoss(a.auth.tenant, q)
	for _, p := range q.Partitions {
		t := target{a.auth.tenant, name, p.Number}
		st := d.examineStanding(ctx, c, t)
		if unread == nil || !d.StandsStill(p) {
			d.examineDigests(ctx, c, t, st.GetLast())
		}
	}
	return q.Id, nil
}

// describeWhole reads a queue, its groups, and the copies, which only the leaders know.
func (a *app) describeWhole(
	ctx context.Context, c *client.Client, name string,
) (*tierqv1.Queue, []*tierqv1.Group, error) {
	q, err := c.DescribeQueue(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	gs, err := c.ListGroups(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	return q, gs, a.askLeaders(ctx, q)
}
