package message

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/queue/client"
)

func jobCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "job ID",
		Short: "show a job's state and its failed attempts, with their stacks",
		Long: "Show a job's state in each group, and its failed attempts with their errors and stacks. A finished\n" +
			"job has no history. If the job has moved, as to a dead-letter queue, the command also shows it at its\n" +
			"new place. The command changes nothing.\n\n" +
			"ID is QUEUE/PARTITION/ADDRESS, as in a worker's log and in the field id of `tierq send --json`. A\n" +
			"job's idempotency key works too, and either may begin with TENANT/.\n\n" +
			"--json also prints the whole body and the headers. Its field current lists the new places of a job\n" +
			"that has moved.",
		RunE: func(cmd *cobra.Command, args []string) error {
			tenant, id, err := cli.ParseJobID(args[0])
			if err = cmp.Or(err, cmdline.UseTenant(cmd, tenant, args[0])); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.GetJob(ctx, id.String())
				if err != nil {
					return err
				}
				return view.PrintJob(a, res)
			})
		},
	}
}
