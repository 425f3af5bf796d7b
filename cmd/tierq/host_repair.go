package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func hostPauseRepair(a *app) *cobra.Command {
	var d time.Duration
	var cancel bool
	c := &cobra.Command{
		Use:   "pause-repair HOST --for DURATION",
		Short: "keep a host's replicas in place during planned work, however long the host is silent",
		Long: "With repair_after in the hosts' files, the fleet makes the replicas of a silent host anew on other\n" +
			"hosts. A pause puts that off for one host. Moves that have begun go on. A later pause replaces an\n" +
			"earlier one.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := hostID(args[0])
			switch {
			case err != nil:
				return err
			case cancel == cmd.Flags().Changed("for"):
				return usagef("say --for DURATION, such as 2h, or --cancel")
			case !cancel && (d < time.Second || d > api.MaxRepairPause):
				return usagef("--for %v: use 1s to 30d", d)
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.PauseRepair(ctx, id, d)
				if err != nil {
					return err
				}
				if res.RepairAfterMs == 0 {
					a.complain("no host's file has repair_after, so the fleet repairs nothing by itself anyway")
				}
				t := newTable("HOST", "RESULT", "UNTIL")
				if cancel {
					t.add(id, "not-paused", "")
				} else {
					t.add(id, "paused", time.UnixMilli(int64(res.UntilUnixMs)).UTC().Format(time.RFC3339))
				}
				return a.printOne(t)
			})
		},
	}
	c.Flags().DurationVar(&d, "for", 0, "how long, from now; at most 30d")
	c.Flags().BoolVar(&cancel, "cancel", false, "end the pause")
	return c
}

// addRepairs adds three columns while some host has a repair or a pause.
func addRepairs(t *table, l *tierqv1.ListHostsResponse) {
	if len(l.Repairs) == 0 {
		return
	}
	t.columns = append(t.columns, "REPAIR", "REPAIR_IN", "RETIRED")
	for i, h := range l.Hosts {
		state, in := "", ""
		if at := slices.IndexFunc(l.Repairs, func(r *tierqv1.HostRepair) bool { return r.Host == h.Id }); at >= 0 {
			if state = l.Repairs[at].State; l.Repairs[at].InMs > 0 {
				in = (time.Duration(l.Repairs[at].InMs) * time.Millisecond).Round(time.Second).String()
			}
		}
		t.rows[i] = append(t.rows[i], state, in, h.RetiredReplicas)
	}
}
