package main

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

func typedHelp(t *testing.T, args ...string) string {
	t.Helper()
	var out, errs strings.Builder
	// Cobra takes nil for the arguments of the process.
	require.Equal(t, exitOK, run(t.Context(), append([]string{}, args...), nil, &out, &errs), errs.String())
	return out.String()
}

func commandsBelow(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		all = append(all, commandsBelow(sub)...)
	}
	return all
}

func TestHelpFitsEightyColumnsAndLosesNoWord(t *testing.T) {
	t.Setenv("TIERQ_ADDR", "")
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, c := range commandsBelow(rootCommand(&cli.App{})) {
		help := typedHelp(t, append(strings.Fields(c.CommandPath())[1:], "--help")...)
		for line := range strings.SplitSeq(help, "\n") {
			assert.LessOrEqual(t, utf8.RuneCountInString(line), 80, "%s: %s", c.CommandPath(), line)
		}
		assert.Contains(t, oneLine(help), oneLine(c.Long), c.CommandPath())
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			kind, usage := pflag.UnquoteUsage(f)
			assert.NotContains(t, kind, " ", "%s --%s: backquotes in a usage name the value", c.CommandPath(), f.Name)
			if !f.Hidden {
				assert.Contains(t, oneLine(help), oneLine("--"+f.Name+" "+kind+" "+usage), c.CommandPath())
			}
		})
	}
}

func TestHelpHasAFirstStepAndEachCommandUnderOneHeading(t *testing.T) {
	root := rootCommand(&cli.App{})
	root.InitDefaultHelpCmd()
	var names, listed []string
	for _, c := range root.Commands() {
		names = append(names, c.Name())
	}
	help := typedHelp(t)
	for _, h := range headings {
		_, list, _ := strings.Cut(help, "\n"+h.title+":\n")
		list, _, _ = strings.Cut(list, "\n\n")
		for name := range strings.FieldsSeq(h.commands) {
			assert.Regexp(t, `(?m)^  `+name+`( \(\w+\))?  `, list, h.title)
			listed = append(listed, name)
		}
	}
	assert.ElementsMatch(t, names, listed, "give each command a place in headings")
	assert.Contains(t, help, "First steps:\n  tierq dev ")
	assert.Equal(t, help, typedHelp(t, "--help"))
	assert.Equal(t, help, typedHelp(t, "help"))
}

var (
	// exampleCommand finds the words after `tierq`, without a pipe before and a redirection or comment behind.
	exampleCommand = regexp.MustCompile(`^(?:.* \| )?tierq (.*?)(?: +[#>] .*)?$`)
	shellWord      = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
)

func TestExamplesHaveRealFlagsAndArguments(t *testing.T) {
	for path, text := range examples {
		for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
			m := exampleCommand.FindStringSubmatch(line)
			require.NotNil(t, m, line)
			words := shellWord.FindAllString(m[1], -1)
			for i := range words {
				words[i] = strings.Trim(words[i], `'"`)
			}
			c, rest, err := rootCommand(&cli.App{}).Find(words)
			require.NoError(t, err, line)
			if path != "" {
				require.Equal(t, "tierq "+path, c.CommandPath(), line)
			}
			require.NoError(t, c.ParseFlags(rest), line)
			assert.NoError(t, c.ValidateArgs(c.Flags().Args()), line)
			assert.NoError(t, c.ValidateRequiredFlags(), line)
			assert.Contains(t, typedHelp(t, append(strings.Fields(path), "--help")...), "\n  "+line+"\n")
		}
	}
}

func TestReflowKeepsParagraphsAndLists(t *testing.T) {
	long := strings.Repeat("word ", 14) + "end"
	assert.Equal(t, "one two\n\n- a b\n- c\n\n  TERM  "+long[:69]+"\n        end more\n  NEXT  x\n",
		reflow("one\ntwo\n\n- a\n  b\n- c\n\n  TERM  "+long+"\n        more\n  NEXT  x"))
}
