package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Consent is the flag --yes of a command that can have a harmful side effect, such as deleting unfinished messages.
type Consent struct{ yes bool }

// Register defines the flag --yes in c.
func (k *Consent) Register(c *cobra.Command) {
	c.Flags().BoolVar(&k.yes, "yes", false, "on a terminal, go on after a warning without asking")
}

// Ask prints each warning on stderr, and returns nil if the command may go on. A person at a terminal must agree first,
// unless --yes is given. A script is never asked, because older scripts know neither the question nor the flag. Without
// a warning, Ask does nothing.
//
// Call Ask before the first change. A person may think for long, so ctx should have no deadline.
func (k *Consent) Ask(ctx context.Context, a *App, warnings ...string) error {
	for _, text := range warnings {
		a.Note("warning: " + text)
	}
	if len(warnings) == 0 || k.yes || !a.Interactive {
		return nil
	}
	fmt.Fprint(a.Err, "Go on? [y/N] ")
	answer, err := readUntilCancelled(ctx, func() (string, error) { return readAnswer(a.In) })
	if err != nil {
		fmt.Fprintln(a.Err) // The terminal has echoed no line break.
	}
	switch answer = strings.ToLower(strings.TrimSpace(answer)); {
	case IsCancelled(ctx):
		return Cancelled("nothing was changed")
	case err == nil && (answer == "y" || answer == "yes"):
		return nil
	}
	return CheckFailed("nothing was changed: answer y, or give --yes, to go on")
}

// readAnswer reads one line. It reads byte by byte, so that it takes no input that is meant for a later question.
func readAnswer(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); ; {
		if _, err := io.ReadFull(r, b); err != nil || b[0] == '\n' {
			return string(line), err
		}
		line = append(line, b[0])
	}
}
