package cmdline

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Parent returns a command that only groups subcommands, such as `tierq queue`. If it is run without a subcommand, it
// fails with a usage error that lists the subcommands.
func Parent(use, short string, children ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: NoUnknownCommand, RunE: func(c *cobra.Command, _ []string) error {
		var names []string
		for _, k := range children {
			names = append(names, ListedName(k))
		}
		return cli.Usagef("%s needs a command: %s", c.CommandPath(), strings.Join(names, ", "))
	}}
	c.AddCommand(children...)
	return c
}

// usualNameKey is the annotation of a command under which SetUsualName stores its alias.
const usualNameKey = "usual-name"

// SetUsualName records the alias of c that users of other brokers try first, such as "backup" for `snapshot`. Lists of
// commands and suggestions for mistyped commands then show that alias. An empty name records nothing.
func SetUsualName(c *cobra.Command, name string) {
	if name != "" {
		c.Annotations = map[string]string{usualNameKey: name}
	}
}

// ListedName returns c's name for a list of commands. The name is followed by the alias from SetUsualName, if any, as
// in "snapshot (backup)".
func ListedName(c *cobra.Command) string {
	if usual := c.Annotations[usualNameKey]; usual != "" {
		return c.Name() + " (" + usual + ")"
	}
	return c.Name()
}
