package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
)

const (
	helpWidth = 80
	// maxTermWidth bounds the left column of a list. A longer flag has its text on the next line.
	maxTermWidth = 30
)

// addHelp gives every command its examples, and the one layout of help. It needs all commands in root.
func addHelp(root *cobra.Command) {
	for path, text := range examples {
		c, _, _ := root.Find(strings.Fields(path))
		c.Example = "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ")
	}
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { fmt.Fprint(c.OutOrStdout(), helpOf(c)) })
}

// description is the long help of c, or else its short help as a sentence.
func description(c *cobra.Command) string {
	return cmp.Or(c.Long, strings.ToUpper(c.Short[:1])+c.Short[1:]+".")
}

func helpOf(c *cobra.Command) string {
	parts := []string{reflow(description(c))}
	section := func(title, body string) {
		if body != "" {
			parts = append(parts, title+":\n"+strings.TrimRight(body, "\n")+"\n")
		}
	}
	if c.HasSubCommands() {
		section("Usage", "  "+c.CommandPath()+" COMMAND [flags]")
	} else {
		section("Usage", wrap("  ", c.UseLine()))
	}
	if len(c.Aliases) > 0 {
		section("Aliases", "  "+c.NameAndAliases())
	}
	if c.HasParent() {
		section("Examples", c.Example)
		section("Available Commands", listCommands(c, c.Commands()))
	} else {
		section("First steps", c.Example)
		for _, h := range headings {
			section(h.title, listCommands(c, h.commandsOf(c)))
		}
	}
	section("Flags", listFlags(c.LocalFlags().FlagUsages()))
	section("Global Flags", listFlags(c.InheritedFlags().FlagUsages()))
	if c.HasSubCommands() {
		parts = append(parts, wrap("", fmt.Sprintf("`%s COMMAND --help` explains a command.", c.CommandPath())))
	}
	return strings.Join(parts, "\n")
}

func (h heading) commandsOf(root *cobra.Command) (found []*cobra.Command) {
	all := root.Commands()
	for name := range strings.FieldsSeq(h.commands) {
		if i := slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
			found = append(found, all[i])
		}
	}
	return found
}

// listCommands lists some commands of parent, in a column that is wide enough for all.
func listCommands(parent *cobra.Command, some []*cobra.Command) (list string) {
	width := 0
	for _, c := range parent.Commands() {
		width = max(width, len(cmdline.ListedName(c)))
	}
	for _, c := range some {
		if !c.Hidden {
			list += wrap(fmt.Sprintf("  %-*s  ", width, cmdline.ListedName(c)), c.Short)
		}
	}
	return list
}

// flagUsage splits a line of pflag's help into the flag with its type, and the text.
var flagUsage = regexp.MustCompile(`(?m)^( +\S.*?)  +(.*)$`)

// listFlags wraps pflag's help. pflag's own wrapping leaves one long flag too little room for all texts.
func listFlags(usages string) (list string) {
	flags, width := flagUsage.FindAllStringSubmatch(usages, -1), 0
	for _, f := range flags {
		if len(f[1]) <= maxTermWidth {
			width = max(width, len(f[1]))
		}
	}
	for _, f := range flags {
		term := f[1]
		if len(term) > width {
			list, term = list+term+"\n", ""
		}
		list += wrap(fmt.Sprintf("%-*s  ", width, term), f[2])
	}
	return list
}

// lineStart matches what stands before a line's text: an indented term and its gap, a dash, or only the indent.
var lineStart = regexp.MustCompile(`^ +\S+  +|^ *(- )?`)

// reflow wraps a text anew. A line goes on with the line before if its text begins in the same column.
func reflow(text string) (out string) {
	start, words := "", ""
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		next := lineStart.FindString(line)
		if words != "" && line != "" && next == strings.Repeat(" ", len(start)) {
			words += " " + line
			continue
		}
		if words != "" {
			out += wrap(start, words)
		}
		if line == "" {
			out += "\n"
		}
		start, words = next, line[len(next):]
	}
	return out + wrap(start, words)
}

// wrap fills lines of helpWidth with the words of text. The first line begins with start, the others below its end.
func wrap(start, text string) string {
	out, line := "", start
	for i, word := range strings.Fields(text) {
		switch {
		case i == 0:
			line += word
		case utf8.RuneCountInString(line+" "+word) > helpWidth:
			out, line = out+line+"\n", strings.Repeat(" ", len(start))+word
		default:
			line += " " + word
		}
	}
	return out + line + "\n"
}
