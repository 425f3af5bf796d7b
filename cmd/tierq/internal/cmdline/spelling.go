package cmdline

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// NoUnknownCommand is the cobra Args function for a command that takes only subcommands. Any argument must be a
// mistyped subcommand, so the usage error suggests similar commands.
func NoUnknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := didYouMean(similarCommands(c, args[0]))
	if !c.HasParent() {
		return cli.Usagef("unknown command %q for %q%s", args[0], c.CommandPath(), hint)
	}
	return cli.Usagef("%s has no command %q%s: it has %s", c.CommandPath(), args[0], hint, commandNames(c))
}

func commandNames(c *cobra.Command) string {
	var names []string
	for _, sub := range c.Commands() {
		names = append(names, ListedName(sub))
	}
	return strings.Join(names, ", ")
}

// similarCommands returns the commands that the user may have meant by typing word after c. Besides near spellings it
// finds commands on the wrong level: `tierq create` suggests `tierq queue create`, and `tierq queue send` suggests
// `tierq send`.
func similarCommands(c *cobra.Command, word string) []string {
	paths, deeper := map[string]string{}, []string(nil)
	var names []string
	for _, sub := range c.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			shown := sub.Name()
			if usual := sub.Annotations[usualNameKey]; usual != "" && strings.HasPrefix(name, usual) {
				shown = usual
			}
			names, paths[name] = append(names, name), "`"+c.CommandPath()+" "+shown+"`"
		}
		if verb, _, _ := sub.Find([]string{word}); verb != sub {
			deeper = append(deeper, "`"+verb.CommandPath()+"`")
		}
	}
	if len(deeper) > 0 {
		return deeper
	}
	if top, _, _ := c.Root().Find([]string{word}); top.HasParent() && !top.HasSubCommands() {
		return []string{"`" + c.Root().Name() + " " + word + "`"}
	}
	found := similar(word, names)
	for i, name := range found {
		found[i] = paths[name]
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// similar returns the names that begin with word, or have the smallest edit distance to it. It reuses cobra's
// suggestion search by treating the names as commands.
func similar(word string, names []string) []string {
	for i := range len(word) - 1 { // Try swapped neighbours first, because cobra counts a swap as two edits.
		if swapped := word[:i] + word[i+1:i+2] + word[i:i+1] + word[i+2:]; slices.Contains(names, swapped) {
			return []string{swapped}
		}
	}
	search := &cobra.Command{}
	for _, name := range names {
		search.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	// Allow fewer edits for short words, because two edits turn any short word into any other.
	for edits := 1; edits <= min(2, len(word)/2); edits++ {
		search.SuggestionsMinimumDistance = edits
		if found := search.SuggestionsFor(word); len(found) > 0 {
			return found
		}
	}
	return nil
}

func didYouMean(choices []string) string {
	if len(choices) == 0 {
		return ""
	}
	return " (did you mean " + strings.Join(choices, " or ") + "?)"
}

// ExplainFlagError is the cobra FlagErrorFunc of all commands. It suggests similar flags for an unknown flag, and
// shortens the error for an invalid number or duration.
func ExplainFlagError(c *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		if _, ours := invalid.GetFlag().Value.(withUnits); ours {
			return fmt.Errorf("--%s %w", invalid.GetFlag().Name, invalid.Unwrap())
		}
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	if before := c.Flags().Args(); c.HasSubCommands() && len(before) > 0 {
		// Report the mistyped subcommand instead, because the flag may be valid for the intended one.
		return NoUnknownCommand(c, before)
	}
	word := unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" { // The user may have typed -ttl for --ttl.
		word, _, _ = strings.Cut(letters, "=")
	}
	return fmt.Errorf("%w%s", err, didYouMean(similarFlags(c, word)))
}

// similarFlags returns the flags of c that the user may have meant by word. It prefers near spellings, and otherwise
// returns the flags whose names contain word.
func similarFlags(c *cobra.Command, word string) []string {
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	found := similar(word, names)
	if len(found) == 0 && len(word) > 2 {
		found = slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, word) })
	}
	for i := range found {
		found[i] = "--" + found[i]
	}
	return found
}
