package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue"
)

func eachCommand(c *cobra.Command, f func(*cobra.Command)) {
	f(c)
	for _, sub := range c.Commands() {
		eachCommand(sub, f)
	}
}

func commandAt(t *testing.T, path string) *cobra.Command {
	c, rest, err := rootCommand(&cli.App{}).Find(strings.Fields(path))
	require.NoError(t, err)
	require.Empty(t, rest)
	return c
}

func TestEveryFlagTakesUnits(t *testing.T) {
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			text, want := "1e2", "100"
			switch kind := f.Value.Type(); {
			case strings.HasPrefix(kind, "duration"):
				text, want = "1d", "24h0m0s"
			case !strings.Contains(kind, "int"):
				return
			case strings.Contains(f.Name+f.Usage, "bytes"):
				text, want = "1KiB", "1024"
			}
			require.NoError(t, f.Value.Set(text), "%s --%s", c.CommandPath(), f.Name)
			require.Equal(t, want, strings.Trim(f.Value.String(), "[]"), "%s --%s", c.CommandPath(), f.Name)
		})
		require.NotContains(t, c.LocalFlags().FlagUsages(), "(default 0s)", c.CommandPath())
	})
}

func TestNoNameMeansTwoCommands(t *testing.T) {
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		var names []string
		for _, sub := range c.Commands() {
			names = append(append(names, sub.Name()), sub.Aliases...)
		}
		slices.Sort(names)
		require.Len(t, slices.Compact(slices.Clone(names)), len(names), "%s: %v", c.CommandPath(), names)
	})
}

func TestCreateAndConfigureTakeTheSameFlags(t *testing.T) {
	for noun, onlyAtCreation := range map[string][]string{
		"queue":  {"ordering", "partitions"},
		"group":  {"home", "start"},
		"tenant": nil,
	} {
		var create, configure, refused []string
		commandAt(t, noun+" create").LocalFlags().VisitAll(func(f *pflag.Flag) {
			create = append(create, f.Name+" "+f.Value.Type())
		})
		commandAt(t, noun+" configure").LocalFlags().VisitAll(func(f *pflag.Flag) {
			if noun == "queue" && slices.Contains([]string{"all", "cancel", "dry-run", "no-wait", "yes"}, f.Name) {
				return // These steer a change, and are no options.
			}
			if configure = append(configure, f.Name+" "+f.Value.Type()); strings.HasPrefix(f.Usage, "refused") {
				refused = append(refused, f.Name)
			}
		})
		require.Equal(t, create, configure, noun)
		require.Equal(t, onlyAtCreation, refused, noun)
	}
}

func TestEveryLimitOfAnOptionNamesItsFlag(t *testing.T) {
	const huge = 1 << 60
	options := queue.QueueOptions{MaxBodyBytes: 1 << 30, TTLMs: huge, RetainMs: huge, RetainBytes: 1}
	policy := queue.GroupConfig{
		JitterPermille: 2000, BackoffCapMs: huge, MaxInFlightPerConsumer: 1, DeadLetterQueue: "/",
		DelaysMs: append(make([]uint64, queue.MaxDelays), huge),
	}
	for path, err := range map[string]error{"queue create": options.Validate(), "group create": policy.Validate()} {
		assert.NotRegexp(t, `\b[A-Z][a-z]|Ms\b`, withFlagNames(commandAt(t, path), err.Error()))
	}
}

func TestCompletionGivesUpOnASilentHost(t *testing.T) {
	fleettest.Run(t, testCompletionGivesUpOnASilentHost)
}

func testCompletionGivesUpOnASilentHost(t *testing.T) {
	silent, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	var out, errs strings.Builder
	args := []string{"__complete", "--addr", silent.Addr().String(), "send", ""}
	require.Equal(t, exitOK, run(t.Context(), args, nil, &out, &errs))
	require.Equal(t, ":4\n", out.String())
	require.NotContains(t, errs.String(), "tierq:")
}

func FuzzCursor(f *testing.F) {
	for _, seed := range []string{"", "0:101", "2:7:1700000000000", "4294967296:1", "1:0", "a:b", "1:2:3:4"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var at cli.Cursor
		if at.Set(text) == nil {
			require.Regexp(t, `^(\d+:[1-9]\d*(:[1-9]\d*)?)?$`, text)
		}
	})
}
