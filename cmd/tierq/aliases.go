package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
)

// usualNames are the aliases that users of other brokers try first, by the command's path. Lists of commands show them.
var usualNames = map[string]string{
	"snapshot": "backup", "trail": "audit", "schedule": "cron", "dead": "dlq", "browse": "find",
	"send": "publish", "receive": "consume", "snapshot save": "create", "message bury": "dead-letter",
}

// aliasesByPath are further names of single commands.
var aliasesByPath = map[string][]string{
	"send": {"pub", "produce"}, "receive": {"sub"}, "browse": {"search", "peek"},
	"queue": {"queues"}, "group": {"groups"}, "tenant": {"tenants"}, "host": {"hosts"}, "token": {"tokens"},
	"snapshot": {"snapshots", "backups"}, "schedule": {"schedules"}, "message": {"messages"},
	"dead redrive": {"retry"}, "leader get": {"describe", "show", "info"},
	"token revoke": {"delete", "remove", "rm"}, "delayed cancel": {"delete", "remove", "rm"},
}

// aliasesByVerb hold for every noun that has the verb. Purge has none: its noun is not what it deletes.
var aliasesByVerb = map[string][]string{
	"list": {"ls"}, "delete": {"remove", "rm"}, "remove": {"delete", "rm"}, "describe": {"show", "info"},
	"configure": {"update"},
}

func addAliases(c *cobra.Command) {
	path := commandWords(c)
	c.Aliases = slices.Concat(strings.Fields(usualNames[path]), aliasesByPath[path], aliasesByVerb[c.Name()])
	cmdline.SetUsualName(c, usualNames[path])
	if c.HasSubCommands() {
		c.ValidArgsFunction = completeAliases
	}
}

// completeAliases adds to the subcommands that cobra offers. The usual names are always offered. Other aliases are
// offered only if nothing else fits, so that "que" still completes to "queue".
func completeAliases(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	var usual, others []string
	found := len(args) > 0
	for _, sub := range c.Commands() {
		found = found || strings.HasPrefix(sub.Name(), typed)
		at := slices.IndexFunc(sub.Aliases, func(alias string) bool { return strings.HasPrefix(alias, typed) })
		switch {
		case at < 0 || len(args) > 0:
		case sub.Aliases[at] == usualNames[commandWords(sub)]:
			usual = append(usual, cobra.CompletionWithDesc(sub.Aliases[at], sub.Short))
		default:
			others = append(others, cobra.CompletionWithDesc(sub.Aliases[at], sub.Short))
		}
	}
	if found || usual != nil {
		return usual, cobra.ShellCompDirectiveNoFileComp
	}
	return others, cobra.ShellCompDirectiveNoFileComp
}
