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
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// doctor is one examination: every check is a row, one for all subjects that passed, one for each that did not.
type doctor struct {
	order    []string
	passed   map[string]int
	findings []finding

	hosts      []*tierqv1.Host
	wholeFleet bool          // the queues of all tenants are examined
	prefix     string        // goes before each subject: the tenant whose queues are being examined
	waited     time.Duration // for shards that stand still
}

type finding struct{ check, result, subject, detail string }

const (
	resultOK   = "ok"
	resultWarn = "warn"
	resultFail = "fail"
)

func newDoctor() *doctor { return &doctor{passed: map[string]int{}} }

// check notes one assertion about one subject.
func (d *doctor) check(name, subject string, ok bool, bad, format string, args ...any) {
	if _, known := d.passed[name]; !known {
		d.passed[name] = 0
		d.order = append(d.order, name)
	}
	if ok {
		d.passed[name]++
		return
	}
	d.findings = append(d.findings, finding{name, bad, d.prefix + subject, fmt.Sprintf(format, args...)})
}

func (d *doctor) table() *table {
	t := newTable("CHECK", "RESULT", "SUBJECT", "DETAIL")
	for _, name := range d.order {
		if n := d.passed[name]; n > 0 {
			t.add(name, resultOK, fmt.Sprint(n), "")
		}
		for _, f := range d.findings {
			if f.check == name {
				t.add(f.check, f.result, f.subject, f.detail)
			}
		}
	}
	return t
}

func (d *doctor) failed() int {
	n := 0
	for _, f := range d.findings {
		if f.result == resultFail {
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
	d := newDoctor()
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
		if d.wholeFleet {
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
	ctx context.Context, c *client.Client, d *doctor, names []string,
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
	ways := deadLetterWays{}
	for _, name := range names {
		switch id, err := a.examineOne(ctx, c, d, name, ways); {
		case all && code.Is(err, code.UnknownQueue): // deleted since it was listed
		case err != nil:
			return found, err
		default:
			found = append(found, examinedQueue{backup.FullName(a.auth.tenant, name), id})
		}
	}
	ways.follow(ctx, c)
	d.examineLoops(ways, names)
	return found, nil
}

// examineOne checks a queue, adds it to ways, and returns its id.
func (a *app) examineOne(
	ctx context.Context, c *client.Client, d *doctor, name string, ways deadLetterWays,
) (uint64, error) {
	located, err := c.LocateQueue(ctx, name)
	if err != nil {
		return 0, err
	}
	q := &tierqv1.Queue{Name: name, Id: located.Id, Partitions: located.Partitions}
	stalled := slices.ContainsFunc(q.Partitions, d.standsStill)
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
	d.examineQueue(q, gs, d.hosts)
	ways.add(name, gs)
	if unread == nil {
		if growths, err := c.Growths(ctx, name); err == nil { // hosts of an earlier version do not tell
			d.examineGrowths(name, growths)
		}
	}
	d.examineNext(q, d.hosts)
	for _, p := range q.Partitions {
		t := target{a.auth.tenant, name, p.Number}
		st := d.examineStanding(ctx, c, t)
		if unread == nil || !d.standsStill(p) {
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

func (d *doctor) examineFleet(st *tierqv1.FleetStatusResponse) {
	for _, h := range st.Hosts {
		d.check("hosts", fmt.Sprintf("host %d", h.Id), h.Alive, resultWarn, "%s host silent for %d ms: start it, or see its log", h.Role, h.SilentMs)
	}
	if len(st.Hosts) == 1 {
		d.check("copies", "fleet "+st.FleetId, false, resultWarn, "%s", singleServerText)
	}
	d.check("catalog", "fleet "+st.FleetId, st.CatalogLeaderHost != 0, resultFail, "the catalog has no leader: bring back a majority of its hosts")
}

func (d *doctor) examineQueue(q *tierqv1.Queue, gs []*tierqv1.Group, hosts []*tierqv1.Host) {
	full := map[uint32]map[uint64]bool{} // hosts with a full replica, of each partition
	for _, p := range q.Partitions {
		subject := fmt.Sprintf("%s/%d", q.Name, p.Number)
		d.check("leader", subject, p.LeaderHost != 0, resultFail, "no leader: bring back a majority of its hosts")
		d.check("quorum", subject, p.QuorumState == 0 || p.LeaderHost == 0, resultWarn, "%s", quorumName(p.QuorumState))
		if p.Full != "" {
			d.check("limits", subject, false, resultWarn, "full or nearly full: %s", p.Full)
		}
		full[p.Number] = map[uint64]bool{}
		fulls := uint32(0)
		for _, r := range p.Replicas {
			if r.Role == "full" {
				fulls++
				full[p.Number][r.Host] = true
			}
		}
		if q.Replicas == 1 {
			d.examineSingle(subject, hosts)
			continue
		}
		d.check("copies", subject, p.DataCopies == 0 || p.DataCopies >= min(2, fulls), resultWarn, "only %d disk holds new messages", p.DataCopies)
	}
	alive := map[uint64]bool{}
	for _, h := range hosts {
		alive[h.Id] = h.Alive
	}
	for _, g := range gs {
		if len(g.Partitions) == 0 {
			d.examineGroup(q.Name+"/"+g.Name, g, full[0], alive)
			continue
		}
		d.check("everywhere", q.Name+"/"+g.Name, len(g.Partitions) == len(q.Partitions), resultFail,
			"the group is in %d of %d partitions: create it again as it is, or delete it", len(g.Partitions), len(q.Partitions))
		for _, p := range g.Partitions {
			d.examineGroup(fmt.Sprintf("%s/%d %s", q.Name, p.Partition, g.Name), p, full[p.Partition], alive)
		}
	}
}

func (d *doctor) examineGroup(subject string, g *tierqv1.Group, full, alive map[uint64]bool) {
	d.check("home", subject, g.HomeHost != 0 && full[g.HomeHost], resultFail, "host %d is home and holds no full replica", g.HomeHost)
	d.check("home-alive", subject, alive[g.HomeHost], resultWarn, "its home, host %d, is silent: another one takes over within seconds", g.HomeHost)
	// The queue and the group were read one after the other: only what later messages cannot break is checked.
	d.check("in-flight", subject, g.InFlight <= g.Unfinished+g.Acked, resultFail, "%d in flight of %d unfinished", g.InFlight, g.Unfinished)
	limit := uint64(g.GetConfig().GetMaxInFlight())
	d.check("limits", subject, limit == 0 || g.InFlight <= limit, resultFail, "%d in flight, at most %d are allowed", g.InFlight, limit)
	parked := g.GetParked()
	d.check("dead-letters", subject, parked == nil, resultWarn, "%d dead letters have waited %d ms for queue %s: %s", g.Exports, parked.GetForMs(), parked.GetDeadLetterQueue(), parked.GetText())
	d.check("retrying", subject, g.Retrying <= g.Unfinished, resultFail, "%d retrying of %d unfinished", g.Retrying, g.Unfinished)
}
