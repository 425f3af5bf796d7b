package doctor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/queue/client"
)

// examination holds the state of one run of the doctor. The embedded Examination of package node/doctor evaluates the
// data that this package fetches, and collects the findings. This type adds the checks of the hosts' /stats pages.
type examination struct {
	// grants holds the token's permissions on individual queues. The doctor skips the calls that they do not allow.
	grants api.Grants
	doctor.Examination
	// prefix names the tenant being examined, and is put before the subject of each finding.
	prefix string
	grace  grace
	// unresponsive is the set of API addresses that have not answered.
	unresponsive map[string]bool
	// skipCold is true if the findings about cold queues have come from the fleet-wide data that a host collects for
	// monitoring, so that those queues need not be read.
	skipCold bool
}

const (
	resultOK   = doctor.OK
	resultWarn = doctor.Warn
	resultFail = doctor.Fail
)

// check records the result of the named check for one subject, such as a queue. If ok is false, it adds a finding with
// the formatted text, and with the severity that the argument bad gives.
func (d *examination) check(name, subject string, ok bool, bad, format string, args ...any) {
	d.Check(name, d.prefix+subject, ok, bad, format, args...)
}

// maxEqualRows is the maximum number of rows that one check prints for its warnings, and likewise for its failures.
const maxEqualRows = 50

// table returns the findings as rows. Each check gets one row that counts the subjects that passed, and one row for
// each warning or failure, up to maxEqualRows of each kind.
func (d *examination) table(link func(runbookEntry string) string) *cli.Table {
	t := cli.NewTable("CHECK", "RESULT", "SUBJECT", "DETAIL")
	for name, passed := range d.Checks() {
		if passed > 0 {
			t.AddRow(name, resultOK, fmt.Sprint(passed), "")
		}
		rows := map[string]int{}
		for _, f := range d.Findings() {
			if f.Check != name {
				continue
			}
			if rows[f.Result]++; rows[f.Result] <= maxEqualRows {
				t.AddRow(f.Check, f.Result, f.Subject, f.Detail)
				if entries := f.Runbook(); len(entries) > 0 {
					t.AddJSONField("runbook", link(entries[0]))
				}
			}
		}
		for _, result := range []string{resultFail, resultWarn} {
			if more := rows[result] - maxEqualRows; more > 0 {
				t.AddRow(name, result, fmt.Sprintf("%d more", more), "name a queue to see its findings")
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

func doctorCommand(a *cli.App) *cobra.Command {
	var admin, clock, view string
	var yes bool
	c := &cobra.Command{
		Use:   "doctor [QUEUE...]",
		Short: "check the health of the fleet, its queues and its groups",
		Long: "Check the health of the fleet. Hosts must answer, and queues must have leaders, quorums and enough\n" +
			"copies. Replicas must be equal, and none may be quarantined. Every group must have one home, the\n" +
			"replica that delivers its messages. With --admin, the doctor also reads /stats from those hosts, and\n" +
			"checks that each group's counters add up. The exit code is 4 if a check fails.\n\n" +
			"A terminal shows each cause once, the worst first, with its fix and a link to the runbook. A pipe\n" +
			"and --json get a row for each check and finding. Each check prints at most 50 warnings and 50\n" +
			"failures.\n\n" +
			"If an operator names neither queues nor --tenant, the doctor checks all tenants, and names queues as\n" +
			"TENANT/QUEUE.\n\n" +
			"The doctor does not wake cold (idle) partitions, and does not compare their replicas. If more than\n" +
			"100 queues are cold, their findings come from a host's periodic survey.\n\n" +
			"Use --accept-clock HOST if a host refuses calls with CLOCK_SKEW although its clock is correct. The\n" +
			"command then only shows the clock. With --yes, the host accepts that clock until its next restart,\n" +
			"and uses it for the delays and TTLs of its partitions.",
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, q := range args {
				if err := cli.CheckName("queue", q); err != nil {
					return err
				}
			}
			if clock != "" {
				return acceptClock(cmd.Context(), a, clock, yes)
			}
			view, err := chooseView(a, view)
			if err != nil {
				return err
			}
			return examine(cmd.Context(), a, args, cli.SplitList(admin), view)
		},
	}
	c.Flags().StringVar(&clock, "accept-clock", "",
		"id of a full host that should accept its own clock as correct; runs no checks")
	c.Flags().StringVar(&view, "view", "",
		"output layout: causes or rows (default: causes on a terminal, otherwise rows)")
	c.Flags().BoolVar(&yes, "yes", false, "confirm --accept-clock; without this flag the command only shows the clock")
	c.Flags().StringVar(&admin, "admin", os.Getenv("TIERQ_ADMIN"), "admin addresses of full hosts, separated by commas (env TIERQ_ADMIN)")
	return c
}

// examine runs all checks and prints the report. The fleet-wide checks get one minute, and so does each tenant. If
// --timeout is given, it limits the whole run instead.
func examine(ctx context.Context, a *cli.App, names, admin []string, view string) error {
	ctx, cancel := a.TimeoutContext(ctx)
	defer cancel()
	d := &examination{grace: grace{length: min(electionGrace, a.TimeoutOr(time.Minute)/2)}}
	listeners, done := probeAdmins(ctx, admin)
	defer done()
	var tenants []string
	err := a.WithClientFor(ctx, time.Minute, func(ctx context.Context, c *client.Client) (err error) {
		tenants, err = examineFleet(ctx, a, c, d, len(names) == 0)
		d.skipCold = err == nil && len(names) == 0 && examineCold(ctx, a, c, d)
		return err
	})
	if err != nil {
		return err
	}
	// A call that Ctrl-C has interrupted must not appear as a finding. So the report is captured after each completed
	// step, and a cancelled run prints the last captured report.
	var printReport func() error
	cancelled := func() bool {
		if !cli.IsCancelled(ctx) {
			printReport = report(a, d, view)
			return false
		}
		if printReport != nil {
			_ = printReport() // A print error is dropped, because the caller reports the cancellation.
		}
		return true
	}
	unfinished := cli.Cancelled("the examination is not complete: any rows above are from the checks that had finished")
	if cancelled() {
		return unfinished
	}
	var queues []examinedQueue
	var readErr error
	for _, tenant := range tenants {
		in := a.ForTenant(tenant)
		if d.AllTenants {
			d.prefix = backup.FullName(tenant, "")
		}
		err := in.WithClientFor(ctx, time.Minute, func(ctx context.Context, c *client.Client) error {
			found, err := examineQueues(ctx, in, c, d, names)
			queues = append(queues, found...)
			examineConsumers(ctx, in, c, d, names)
			return err
		})
		if d.prefix = ""; cancelled() {
			return unfinished
		}
		if err == nil {
			continue
		}
		// Record the error and continue, so that a failure in one tenant does not hide the findings about the fleet and
		// the other tenants.
		if len(tenants) > 1 {
			d.check("queues", tenant, false, resultFail, "some of the tenant's queues are left out: %v", err)
		}
		readErr = cmp.Or(readErr, a.WrapTenantError(tenant, err))
	}
	if d.examineStats(ctx, listeners, queues); cancelled() {
		return unfinished
	}
	if err := cmp.Or(report(a, d, view)(), readErr); err != nil {
		return err
	}
	if n := d.failed(); n > 0 {
		return cli.CheckFailedf("%d checks failed: see the rows that say fail", n)
	}
	return nil
}
