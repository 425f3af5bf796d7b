package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/command/access"
	"github.com/tierq/tierq/cmd/tierq/internal/command/backup"
	"github.com/tierq/tierq/cmd/tierq/internal/command/bench"
	"github.com/tierq/tierq/cmd/tierq/internal/command/doctor"
	"github.com/tierq/tierq/cmd/tierq/internal/command/fleet"
	"github.com/tierq/tierq/cmd/tierq/internal/command/group"
	"github.com/tierq/tierq/cmd/tierq/internal/command/message"
	"github.com/tierq/tierq/cmd/tierq/internal/command/queue"
	"github.com/tierq/tierq/cmd/tierq/internal/command/server"
	"github.com/tierq/tierq/cmd/tierq/internal/command/shard"
)

// rootCommand builds the tree of all commands for one run. Each command of the first level needs a place in headings.
func rootCommand(a *cli.App) *cobra.Command {
	a.Version = versionText()
	root := &cobra.Command{
		Use:           "tierq",
		Short:         "TierQ: a replicated message queue",
		Long:          rootHelp,
		Version:       a.Version,
		Args:          cmdline.NoUnknownCommand,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			a.Started = true
			if c.Parent() == c.Root() && slices.Contains(hostCommands, c.Name()) {
				a.BufferOutput()
				c.SetContext(server.UntilHangup(c.Context(), a))
			}
			return checkFlags(a, c, a.Args)
		},
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetOut(a.Out)
	root.SetFlagErrorFunc(cmdline.ExplainFlagError)
	a.RegisterFlags(root.PersistentFlags())
	root.AddCommand(slices.Concat(
		server.Commands(a),
		queue.Commands(a),
		group.Commands(a),
		message.Commands(a),
		access.Commands(a),
		fleet.Commands(a, server.JoinCommand(a)),
		shard.Commands(a),
		backup.Commands(a),
		doctor.Commands(a),
		bench.Commands(a),
	)...)
	for _, command := range commands {
		root.AddCommand(command(a))
	}
	addCompletionCommand(root)
	applyInputRules(a, root)
	addHelp(root)
	return root
}

// commands are the subcommands that describe the program itself, and so belong to no group.
var commands = []func(*cli.App) *cobra.Command{errorsCommand, versionCommand}

// applyInputRules gives c and every command below it its aliases, units, completions and checks of arguments, so no
// command can lack them.
func applyInputRules(a *cli.App, c *cobra.Command) {
	addAliases(c)
	cmdline.WrapFlags(c)
	addCompletions(a, c)
	cmdline.FollowUsage(c)
	for _, sub := range c.Commands() {
		applyInputRules(a, sub)
	}
}
