package group

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe QUEUE GROUP",
		Short: "show a group's message counts and options",
		Long: "Show a group's message counts and options. `tierq group lag --help` explains the counts.\n" +
			"With --json, the options are in the field options.\n\n" + jobColumnsHelp,
		Args: cli.GroupArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			g, err := findGroup(ctx, c, args[0], args[1])
			if err != nil {
				return err
			}
			groups := []*tierqv1.Group{g}
			notePartialGroups(ctx, a, c, args[0], groups)
			view.NoteUnreachableHomes(a, groups)
			noteEstimates(a, groups)
			counts := view.GroupTable(groups)
			view.AddJobColumns(counts, g.Account)
			return printGroup(a, counts, groupOptions(g))
		}),
	}
}

func groupOptions(g *tierqv1.Group) *cli.Table {
	t := cli.NewTable("GROUP", "CONFIG_VERSION")
	t.AddRow(g.Name, g.ConfigVersion)
	return option.AddColumns(t, g.Config)
}

func printGroup(a *cli.App, counts, options *cli.Table) error {
	nested, err := options.JSONObject(0)
	if err != nil {
		return err
	}
	counts.AddJSONField("options", nested)
	if err := a.PrintOne(counts); err != nil || a.JSON {
		return err
	}
	fmt.Fprintln(a.Out)
	return a.PrintVertical(options)
}
