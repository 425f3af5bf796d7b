package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/internal/filters"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// An unset variable of a script leaves a flag empty, and of a repeated flag only the last value counts. Either can drop
// a condition, so both are refused unless the command or the flag is listed here.
var (
	// harmlessCommands change nothing that a fleet holds. A name also stands for the commands below it.
	harmlessCommands = []string{
		"bench", "browse", "completion", "config", "dead list", "dead status", "delayed list", "dev", "errors",
		"events", "export", "group consumers", "group describe", "group explain", "group lag", "group list", "help",
		"host describe", "host join", "host list", "leader", "lookup", "queue describe", "queue list", "queue usage",
		"schedule describe", "schedule list", "serve", "shard check", "shard diff", "shard digest", "shard verify",
		"shard watch", "snapshot describe", "snapshot list", "snapshot verify", "status", "tenant describe",
		"tenant list", "token describe", "token generate", "token list", "trail", "version", "wal", "witness",
		"group holds", "message move-status", "job",
	}
	// harmlessFlags say how to connect, wait and print, or are remarks. An entry may begin with a command's first word.
	harmlessFlags = []string{
		"addr", "ca", "cert", "cert-key", "server-name", "tls", "token-file", "timeout", "json", "admin", "batch",
		"detach", "name", "no-wait", "output", "progress", "view", "wait", "why", "settle reason", "doctor tenant",
		"settle detail",
	}
	// emptyFlags have a meaning when they are empty, or get a more exact refusal from their command.
	emptyFlags = []string{
		"base", "body", "cron", "dead-letter-queue", "dedup-id", "delays", "rate", "rate-per-key", "send key",
		"receive consumer", "settle group", "allow", "expires", "filter", "send file",
	}
)

// commandWords returns "queue create" for that command.
func commandWords(c *cobra.Command) string {
	_, words, _ := strings.Cut(c.CommandPath(), " ")
	return words
}

func isHarmless(c *cobra.Command) bool {
	onlyParent := c.HasSubCommands() && commandWords(c) != "init"
	return onlyParent || slices.ContainsFunc(harmlessCommands, func(name string) bool {
		return strings.HasPrefix(commandWords(c)+" ", name+" ")
	})
}

func flagIsIn(list []string, c *cobra.Command, f *pflag.Flag) bool {
	first, _, _ := strings.Cut(commandWords(c), " ")
	return slices.Contains(list, f.Name) || slices.Contains(list, first+" "+f.Name)
}

func takesList(f *pflag.Flag) bool {
	return strings.HasSuffix(f.Value.Type(), "Slice") || strings.HasSuffix(f.Value.Type(), "Array")
}

// checkFlags reads a command line that c has parsed once more, because a flag remembers only its last value.
func checkFlags(a *cli.App, c *cobra.Command, line []string) (refusal error) {
	if c.DisableFlagParsing {
		return nil
	}
	if cmdline.Placeholder(c, 1) == "group" && c.Flags().NArg() > 1 && c.Flags().Arg(1) == "" && !isHarmless(c) {
		return cli.Usagef("GROUP is empty: name the group; the default group is '$default'")
	}
	flags, given := pflag.NewFlagSet("", pflag.ContinueOnError), map[string]string{}
	flags.AddFlagSet(c.Flags())
	_ = flags.ParseAll(line, func(f *pflag.Flag, value string) error { // Any other error has ended the first parse.
		if f.Name == "filter" {
			warnOfFilter(a, value)
		}
		before, repeated := given[f.Name]
		given[f.Name], repeated = value, repeated && before != value && !takesList(f)
		switch {
		case refusal != nil || flagIsIn(harmlessFlags, c, f):
		case repeated && isHarmless(c):
			a.Note(fmt.Sprintf("--%s is given twice: only the last value counts", f.Name))
		case repeated && strings.HasSuffix(f.Name, "url"): // A URL may hold a secret.
			refusal = cli.Usagef("--%s is given twice: give it once", f.Name)
		case repeated:
			refusal = cli.Usagef("--%s is given twice, as %.40q and %.40q: give it once", f.Name, before, value)
		case value == "" && !isHarmless(c) && !flagIsIn(emptyFlags, c, f):
			refusal = cli.EmptyFlagError(f.Name)
		}
		return nil
	})
	return refusal
}

func warnOfFilter(a *cli.App, clause string) {
	if filter, err := tierqv1.ParseFilter(clause); err == nil { // The command words the refusal.
		for _, warning := range filters.Warnings(filter) {
			a.Note("warning: " + warning)
		}
	}
}
