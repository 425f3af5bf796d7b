package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/command/backup"
	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/queue/code"
)

// These are the program's exit codes. Scripts depend on them, so they must not change.
const (
	exitOK          = 0
	exitLocal       = 1
	exitUsage       = 2
	exitUnreachable = 3
	exitRefused     = 4
)

// exit prints the error of a command, if any, and returns the exit code.
func exit(a *cli.App, c *cobra.Command, err error) int {
	if err == nil {
		return exitOK
	}
	line, exit := explain(a, c, err)
	if systemd.IsJournal(a.Screen) {
		fmt.Fprint(a.Err, systemd.ErrorPrefix)
	}
	a.Note(line)
	return exit
}

// explain returns the line to print and the exit code for a command's error.
func explain(a *cli.App, c *cobra.Command, err error) (line string, exit int) {
	var refused *code.Error
	var usage *cli.UsageError
	var check *cli.CheckError
	switch {
	case errors.As(err, &refused):
		line = reword(a, c, refused.Code, cli.ErrorLine(refused)) + cli.ErrorContext(err)
		if backup.IsOutage(err) {
			return line, exitUnreachable
		}
		return line, exitOf(refused)
	case errors.As(err, &check):
		return check.Error(), exitRefused
	case errors.As(err, &usage) || !a.Started:
		return err.Error() + ": see `" + c.CommandPath() + " --help`", exitUsage
	}
	return err.Error(), exitLocal
}

func exitOf(e *code.Error) int {
	switch {
	case cli.IsUnreachable(e):
		return exitUnreachable
	case e.Code == code.InvalidName || e.Code == code.InvalidArgument:
		return exitUsage
	}
	return exitRefused
}

var (
	// hostCommands lists the commands that run hosts. A signal is their normal way to end, so an error after the signal
	// is a real failure of the shutdown, and is not reported as a cancellation.
	hostCommands = []string{"dev", "serve", "witness"}
	// reportCommands lists the commands that skip the data that they cannot fetch. They return no error for a cancelled
	// call, although their output may then be incomplete.
	reportCommands = []string{"describe", "explain", "get", "lag", "list"}
)

// exitCancelled replaces exit for a command that the user has cancelled. It prints a line that begins with "cancelled:"
// and says how far the command has come, and keeps the error's exit code. A command that had already finished its work
// still succeeds.
func exitCancelled(a *cli.App, c *cobra.Command, err error) int {
	if err == nil && slices.Contains(reportCommands, c.Name()) {
		err = cli.Cancelled("the output may be incomplete")
	}
	if err == nil || slices.Contains(hostCommands, c.Name()) {
		return exit(a, c, err)
	}
	line, exit := explain(a, c, err)
	ofCall := code.Of(err)
	dryRun, _ := c.Flags().GetBool("dry-run") // dryRun is false for a command without that flag.
	switch state, known := cli.CancelText(err); {
	case ofCall != nil && !errors.Is(err, context.Canceled):
		// The fleet refused the call before the cancellation, so keep that error's line.
	case dryRun:
		line = "a dry run changes nothing"
	case known:
		line = state
	case ofCall != nil:
		// Leave out the error code: an unknown outcome has the code QUORUM_LOST, which would blame the fleet.
		line = callWords.Replace(codeInText.ReplaceAllString(ofCall.Text, ""))
	}
	a.Note("cancelled: " + line)
	return exit
}

// callWords shortens the client's texts for a cancelled call. The new texts say "the last call", because a command may
// have made several.
var callWords = strings.NewReplacer(
	"the call was cancelled: it had no effect", "the last call had no effect",
	"the call was cancelled before its answer: the outcome is unknown", "the last call may have taken effect")

// codeInText matches the error code of an earlier attempt inside an error's text. The code is removed, because that
// error did not end the command.
var codeInText = regexp.MustCompile(`[A-Z_]+ \(0x[0-9a-f]{4}\): `)
