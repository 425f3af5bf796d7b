package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func replicateCommand(a *app) *cobra.Command {
	var dryRun, noWait bool
	c := &cobra.Command{
		Use:   "replicate",
		Short: "bring the queues of a single server to two full replicas and a witness, and wait for it",
		Long: "Give every queue of one replica, of all tenants, two full replicas and a witness; with three full\n" +
			"hosts, three full replicas. The other hosts must have joined. The queues stay in use. The fleet\n" +
			"goes on when this command ends: run it again to watch. Exit 4 when --timeout (default 1h) ends first.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClientFor(cmd.Context(), time.Hour, func(ctx context.Context, c *client.Client) error {
				res, err := c.Replicate(ctx, dryRun)
				if err != nil {
					return err
				}
				if err := a.print(replicateTable(res)); err != nil || dryRun || noWait {
					return err
				}
				return a.awaitReplication(ctx, c, res)
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the queues")
	c.Flags().BoolVar(&noWait, "no-wait", false, "begin it and return")
	return c
}

func replicateTable(res *tierqv1.ReplicateResponse) *table {
	t := newTable("QUEUE", "TENANT", "PARTITIONS_LEFT", "REPLICAS", "WITNESSES")
	for _, q := range res.Queues {
		t.add(q.Queue, q.Tenant, q.PartitionsLeft, res.Replicas, res.Witnesses)
	}
	return t
}

// awaitReplication says what is left whenever that changes, until nothing is.
func (a *app) awaitReplication(ctx context.Context, c *client.Client, res *tierqv1.ReplicateResponse) error {
	for said := ""; ; {
		if text := replicationProgress(res); text != said {
			said = text
			fmt.Fprintln(a.err, text)
		}
		if res.PartitionsLeft == 0 {
			return nil
		}
		var err error
		select {
		case <-ctx.Done():
		case <-time.After(drainPause):
			res, err = c.Replicate(ctx, false)
		}
		if ctx.Err() != nil {
			return &checkError{said + ": the fleet goes on; run `tierq replicate` again to watch"}
		}
		if err != nil {
			return err
		}
	}
}

func replicationProgress(res *tierqv1.ReplicateResponse) string {
	if res.PartitionsLeft == 0 {
		return "every queue is replicated"
	}
	text := fmt.Sprintf("partitions left to replicate, the catalog included: %d", res.PartitionsLeft)
	if res.Blocked != "" {
		text += "; " + res.Blocked
	}
	return text
}
