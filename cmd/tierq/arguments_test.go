package main

import (
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
)

// arguments returns the arguments and the --group that a command would run with.
func arguments(path string, words ...string) (args []string, group string, err error) {
	root := rootCommand(&cli.App{Out: io.Discard, Err: io.Discard})
	c, rest, err := root.Find(append(strings.Fields(path), words...))
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err == nil {
		err = c.ValidateArgs(c.Flags().Args())
	}
	if err != nil {
		return nil, "", err
	}
	args, err = cmdline.PlaceGroup(c, c.Flags().Args())
	group, _ = c.Flags().GetString("group") // "" without such a flag
	return args, group, err
}

func TestEveryCommandExplainsItsArguments(t *testing.T) {
	withGroup := 0
	eachCommand(rootCommand(&cli.App{Out: io.Discard}), func(c *cobra.Command) {
		if c.HasSubCommands() {
			return
		}
		path, usage := commandWords(c), " (usage: "+c.Parent().CommandPath()+" "+c.Use+")"
		required, most := cmdline.ArgumentBounds(c)
		for n := range required {
			_, _, err := arguments(path, slices.Repeat([]string{"1"}, n)...)
			assert.EqualError(t, err, "missing "+strings.Join(required[n:], " and ")+usage)
		}
		if most < math.MaxInt {
			_, _, err := arguments(path, append(slices.Repeat([]string{"1"}, most), "extra")...)
			assert.EqualError(t, err, `unexpected argument "extra"`+usage)
		}
		for n := len(required); n <= min(most, len(required)+2); n++ {
			if _, _, err := arguments(path, slices.Repeat([]string{"1"}, n)...); err != nil {
				assert.ErrorContains(t, err, usage, "a command must not count its arguments itself")
			}
		}
		if c.Flags().Lookup("group") != nil || strings.Contains(c.Use, "GROUP") {
			withGroup++
			checkBothFormsOfGroup(t, c)
		}
	})
	require.Greater(t, withGroup, 25)
}

func checkBothFormsOfGroup(t *testing.T, c *cobra.Command) {
	path := commandWords(c)
	required, _ := cmdline.ArgumentBounds(c)
	switch cmdline.Placeholder(c, 1) {
	case "address", "id":
		requireUsage(t, "use --group g", path+" q g")
		return
	case "receipt":
		return
	}
	require.Equal(t, "group", cmdline.Placeholder(c, 1), "%s takes --group: add [GROUP] to its usage line", path)
	rest := strings.Repeat(" 7", max(len(required)-2, 0))
	for _, form := range []string{"q g" + rest, "q --group g" + rest, "q g --group g" + rest} {
		args, group, err := arguments(path, strings.Fields(form)...)
		assert.NoError(t, err, "%s %s", path, form)
		assert.Equal(t, "g", group, "%s %s", path, form)
		if slices.Contains(required, "GROUP") {
			assert.Equal(t, strings.Fields("q g"+rest), args, "%s %s", path, form)
		}
	}
	_, _, err := arguments(path, strings.Fields("q g --group other"+rest)...)
	assert.ErrorContains(t, err, `"g" and --group "other" name different groups`, path)
}

func TestGroupsWhoseNamesAreNumbers(t *testing.T) {
	const maxReceipts = 1000
	for line, want := range map[string]string{
		"group move q 2 --group 2":       "q 2 2",
		"group move q 2 3 --group 2":     "q 2 3",
		"group explain q 17 --group g":   "q g 17",
		"group explain q 5 17 --group 5": "q 5 17",
		"group delete shop/q --group 5":  "q 5",
	} {
		args, _, err := arguments(line)
		assert.NoError(t, err, line)
		assert.Equal(t, strings.Fields(want), args, line)
	}
	for _, line := range []string{"group delete q 1 --group 2", "group move q 1 3 --group 2", "receive q 1 --group 2"} {
		requireUsage(t, "name different groups", line)
	}
	requireUsage(t, "missing HOST", "group move q --group g")
	requireUsage(t, "--group is empty", "group delete q --group", "")
	requireUsage(t, "GROUP is empty", "receive q", "")
	requireUsage(t, "at most 1000", "settle ack q"+strings.Repeat(" r", maxReceipts+1))
}
