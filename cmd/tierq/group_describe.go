package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupDescribe(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "describe QUEUE GROUP",
		Short: "show a group's message counts and options",
		Long: "Show a group's message counts and options. `tierq group lag --help` explains the counts.\n" +
			"With --json, the options are in the field options.",
		Args: groupArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, args []string) error {
			g, err := findGroup(ctx, c, args[0], args[1])
			if err != nil {
				return err
			}
			groups := []*tierqv1.Group{g}
			a.notePartialGroups(ctx, c, args[0], groups)
			a.noteUnheardHomes(groups)
			a.noteEstimates(groups)
			return a.printGroup(groupTable(groups), groupOptions(g))
		}),
	}
}

func groupOptions(g *tierqv1.Group) *table {
	t := newTable("GROUP", "CONFIG_VERSION")
	t.add(g.Name, g.ConfigVersion)
	return withOptionColumns(t, g.Config)
}

func (a *app) printGroup(counts, options *table) error {
	nested, err := options.object(0)
	if err != nil {
		return err
	}
	counts.also("options", nested)
	if err := a.printOne(counts); err != nil || a.json {
		return err
	}
	fmt.Fprintln(a.out)
	return a.printOptions(options)
}
