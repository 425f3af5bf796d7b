package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/queue/code"
)

var updateFlag = flag.Bool("update", false, "write docs/reference/cli.md anew")

const referencePath = "../../docs/reference/cli.md"

// TestReference: docs/reference/cli.md is what the commands say of themselves.
func TestReference(t *testing.T) {
	t.Setenv("TIERQ_ADDR", "")
	var b strings.Builder
	b.WriteString("# Command line\n\nGenerated from the commands' help by `make docs`; do not edit.\n\n" +
		"The exit code is 0 for success, 1 for a local error (a file, a pipe), 2 for a wrong command line, 3 if no\n" +
		"host answered, and 4 for a refused call or a failed check.\n" +
		"A [cancelled command](scripting.md#ctrl-c) says so, and exits with 3, 4 or 1.\n" +
		"The flags of [tierq](#tierq) apply to every command. A name in parentheses is an alias.\n")
	root := rootCommand(&cli.App{})
	writeIndex(&b, root)
	describe(&b, root)
	if *updateFlag {
		require.NoError(t, os.WriteFile(referencePath, []byte(b.String()), 0o600))
	}
	have, err := os.ReadFile(referencePath)
	require.NoError(t, err)
	require.Equal(t, b.String(), string(have), "docs/reference/cli.md is not fresh: run `make docs`")
}

// writeIndex writes a row for each command of the first level.
func writeIndex(b *strings.Builder, root *cobra.Command) {
	link := func(c *cobra.Command) string {
		if !c.Runnable() {
			return c.Name()
		}
		return fmt.Sprintf("[%s](#%s)", cmdline.ListedName(c), strings.ReplaceAll(c.CommandPath(), " ", "-"))
	}
	b.WriteString("\n| command | purpose | subcommands |\n|---|---|---|\n")
	for _, c := range root.Commands() {
		var links []string
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				links = append(links, link(sub))
			}
		}
		if c.IsAvailableCommand() {
			fmt.Fprintf(b, "| %s | %s | %s |\n", link(c), c.Short, strings.Join(links, ", "))
		}
	}
}

func describe(b *strings.Builder, c *cobra.Command) {
	if c.Hidden || c.Name() == "help" {
		return
	}
	if c.Runnable() || !c.HasParent() {
		fmt.Fprintf(b, "\n## %s\n\n", c.CommandPath())
		fmt.Fprintf(b, "%s\n\n    %s\n", strings.TrimSpace(description(c)), c.UseLine())
		if len(c.Aliases) > 0 {
			fmt.Fprintf(b, "\nAliases: `%s`\n", strings.Join(c.Aliases, "`, `"))
		}
		if c.Example != "" {
			fmt.Fprintf(b, "\nExamples:\n\n  %s\n", strings.ReplaceAll(c.Example, "\n", "\n  "))
		}
		flags := c.NonInheritedFlags()
		if flags.HasAvailableFlags() {
			b.WriteString("\n| flag | default | meaning |\n|---|---|---|\n")
			flags.VisitAll(func(f *pflag.Flag) { describeFlag(b, f) })
		}
	}
	for _, sub := range c.Commands() {
		describe(b, sub)
	}
}

func describeFlag(b *strings.Builder, f *pflag.Flag) {
	if f.Hidden || f.Name == "help" {
		return
	}
	name, usage := pflag.UnquoteUsage(f)
	value := ""
	if f.DefValue != "" && f.DefValue != "[]" && f.DefValue != "false" && f.DefValue != "0" && f.DefValue != "0s" {
		value = "`" + f.DefValue + "`"
	}
	if name != "" {
		name = " " + name
	}
	fmt.Fprintf(b, "| `--%s%s` | %s | %s |\n", f.Name, name, value, strings.ReplaceAll(usage, "|", "\\|"))
}

// TestErrorClasses checks that the page of errors names and explains each class as `tierq errors` prints it.
func TestErrorClasses(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/errors.md")
	require.NoError(t, err)
	for _, i := range code.All() {
		require.Contains(t, string(page), "| "+i.Name+" | "+i.Class.Label()+" |")
		require.Contains(t, string(page), "\n| "+i.Class.Label()+" |")
	}
}

// TestRunbookCommands: every command and flag that a hand-written page tells to type exists.
func TestRunbookCommands(t *testing.T) {
	t.Parallel()
	var pages []string
	for _, pattern := range []string{"*.md", "[a-z]*/*.md", "[a-z]*/*/*.md"} {
		found, err := filepath.Glob("../../" + pattern)
		require.NoError(t, err)
		pages = append(pages, found...)
	}
	require.NotEmpty(t, pages)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		// A format has strings that only look like commands.
		if strings.HasPrefix(filepath.Base(page), "FORMAT") || strings.Contains(string(text), "by `make docs`;") {
			continue
		}
		for _, line := range typedCommands(string(text)) {
			var path []string
			words := strings.Fields(line)[1:]
			for len(path) < len(words) && strings.ToLower(words[len(path)]) == words[len(path)] && words[len(path)][0] != '-' {
				path = append(path, words[len(path)])
			}
			c, rest, err := rootCommand(&cli.App{}).Find(path)
			require.NoError(t, err, "%s: %s", page, line)
			require.True(t, len(rest) == 0 || !c.HasSubCommands(), "%s: %s", page, line) // the rest are arguments
			require.True(t, c.Runnable(), "%s: %s", page, line)
			for _, w := range words {
				if w == "--" { // The rest is the command of `tierq work`.
					break
				}
				if name, ok := strings.CutPrefix(w, "--"); ok {
					name, _, _ = strings.Cut(name, "=")
					require.NotNil(t, c.Flag(name), "%s: %s has no flag --%s", page, line, name)
				}
			}
		}
	}
}

// typedCommands returns the tierq commands of a page, from code spans and lines that begin with one. Such a line may
// chain further commands; other programs, comments and redirections are left out.
func typedCommands(page string) []string {
	var commands []string
	for _, m := range regexp.MustCompile("(?m)`(tierq [^`\\n]+)`|^(tierq .+)$").FindAllStringSubmatch(page, -1) {
		line, _, _ := strings.Cut(m[1]+m[2], " # ")
		for _, command := range regexp.MustCompile(` (\||\|\||&&) `).Split(line, -1) {
			command, _, _ = strings.Cut(command, " > ")
			if strings.HasPrefix(command, "tierq ") {
				commands = append(commands, command)
			}
		}
	}
	return commands
}

func TestTypedCommands(t *testing.T) {
	page := "Run `tierq doctor` first.\n" +
		"tierq init renew && fleet/deploy --certificates\n" +
		"tierq queue list --json | jq --raw-output . > out || tierq status # not && tierq this\n"
	require.Equal(t, []string{"tierq doctor", "tierq init renew", "tierq queue list --json", "tierq status"},
		typedCommands(page))
}
