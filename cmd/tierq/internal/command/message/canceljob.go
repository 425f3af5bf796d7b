package message

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/queue/client"
)

func cancelJobCommand(a *cli.App) *cobra.Command {
	var o client.CancelOptions
	c := &cobra.Command{
		Use:   "cancel ID",
		Short: "remove one job from all its groups",
		Long: "Remove one job from all its groups, also if it is delayed, retrying or dead, or has moved. ID is as in\n" +
			"`tierq job`. The command needs the role admin, or both produce and consume, and is safe to repeat.\n\n" +
			"The result is cancelled, finished if the job had ended already, or running if a consumer has the job. A\n" +
			"running job is left alone in that group, unless you add --interrupt.",
		RunE: func(cmd *cobra.Command, args []string) error {
			tenant, id, err := cli.ParseJobID(args[0])
			if err = cmp.Or(err, cmdline.UseTenant(cmd, tenant, args[0])); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				outcome, err := c.CancelJob(ctx, id.String(), o)
				if err != nil {
					return err
				}
				column := "RESULT"
				if o.DryRun {
					column = "WOULD_BE"
				}
				t := cli.NewTable("ID", column)
				t.AddRow(id.String(), outcome.Word())
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().BoolVar(&o.Interrupt, "interrupt", false, "also finish a job that a consumer has, which stops its handler")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what the result would be, and change nothing")
	return c
}
