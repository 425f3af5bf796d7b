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

// Exit codes; scripts rely on them.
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

// explain returns the line and the exit code for the error of a command.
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
	// hostCommands run until a signal ends them, so an error after the signal is a fault of the stop.
	hostCommands = []string{"dev", "serve", "witness"}
	// reportCommands go on without the answers that they do not get, so they return no error for a cancelled call.
	reportCommands = []string{"describe", "explain", "get", "lag", "list"}
)

// exitCancelled is exit for a command whose context was cancelled. It rewords the error, and keeps the error's exit
// code. A command that has done all of its work succeeds.
func exitCancelled(a *cli.App, c *cobra.Command, err error) int {
	if err == nil && slices.Contains(reportCommands, c.Name()) {
		err = cli.Cancelled("the output may be incomplete")
	}
	if err == nil || slices.Contains(hostCommands, c.Name()) {
		return exit(a, c, err)
	}
	line, exit := explain(a, c, err)
	ofCall := code.Of(err)
	dryRun, _ := c.Flags().GetBool("dry-run") // false without such a flag
	switch state, known := cli.CancelText(err); {
	case ofCall != nil && !errors.Is(err, context.Canceled): // A refusal has come first.
	case dryRun:
		line = "a dry run changes nothing"
	case known:
		line = state
	case ofCall != nil: // The code of an unknown outcome, QUORUM_LOST, would blame the fleet.
		line = callWords.Replace(codeInText.ReplaceAllString(ofCall.Text, ""))
	}
	a.Note("cancelled: " + line)
	return exit
}

// callWords shorten what the client says of a cancelled call, which may be the last of several.
var callWords = strings.NewReplacer(
	"the call was cancelled: it had no effect", "the last call had no effect",
	"the call was cancelled before its answer: the outcome is unknown", "the last call may have taken effect")

// codeInText is the code of a refusal that an earlier try has met. That refusal has not ended the command.
var codeInText = regexp.MustCompile(`[A-Z_]+ \(0x[0-9a-f]{4}\): `)
