package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func hostPauseRepair(a *cli.App) *cobra.Command {
	var d time.Duration
	var cancel bool
	c := &cobra.Command{
		Use:   "pause-repair HOST --for DURATION",
		Short: "postpone the automatic repair of a host that is down for maintenance",
		Long: "Postpone the automatic repair of one host, for example during maintenance. If the hosts'\n" +
			"configuration sets repair_after, the fleet rebuilds the replicas of an unreachable host on other\n" +
			"hosts. A pause keeps this host's replicas in place. Moves that have already started continue. A new\n" +
			"pause replaces the previous one.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := cli.ParseHostID(args[0])
			switch {
			case err != nil:
				return err
			case cancel == cmd.Flags().Changed("for"):
				return cli.Usagef("give either --for DURATION, such as 2h, or --cancel")
			case !cancel && (d < time.Second || d > api.MaxRepairPause):
				return cli.Usagef("--for %v: use 1s to 30d", d)
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.PauseRepair(ctx, id, d)
				if err != nil {
					return err
				}
				if res.RepairAfterMs == 0 {
					a.Note("no host's configuration sets repair_after, so automatic repair is off anyway")
				}
				t := cli.NewTable("HOST", "RESULT", "UNTIL")
				if cancel {
					t.AddRow(id, "not-paused", "")
				} else {
					t.AddRow(id, "paused", time.UnixMilli(int64(res.UntilUnixMs)).UTC().Format(time.RFC3339))
				}
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().DurationVar(&d, "for", 0, "length of the pause, from now; at most 30d")
	c.Flags().BoolVar(&cancel, "cancel", false, "end the pause")
	return c
}

// addRepairs appends the columns REPAIR, REPAIR_IN and RETIRED if the fleet reports an automatic repair, or a pause of
// repairs, for any host.
func addRepairs(t *cli.Table, l *tierqv1.ListHostsResponse) {
	if len(l.Repairs) == 0 {
		return
	}
	t.Columns = append(t.Columns, "REPAIR", "REPAIR_IN", "RETIRED")
	for i, h := range l.Hosts {
		state, in := "", ""
		if at := slices.IndexFunc(l.Repairs, func(r *tierqv1.HostRepair) bool { return r.Host == h.Id }); at >= 0 {
			if state = l.Repairs[at].State; l.Repairs[at].InMs > 0 {
				in = (time.Duration(l.Repairs[at].InMs) * time.Millisecond).Round(time.Second).String()
			}
		}
		t.Rows[i] = append(t.Rows[i], state, in, h.RetiredReplicas)
	}
}
