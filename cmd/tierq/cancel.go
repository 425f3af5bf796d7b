package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/queue/code"
)

// isCancelled reports whether a signal has ended ctx. A --timeout that has run out is no cancel.
func isCancelled(ctx context.Context) bool { return ctx.Err() == context.Canceled }

var (
	// hostCommands run until a signal ends them, so an error after the signal is a fault of the stop.
	hostCommands = []string{"dev", "serve", "witness"}
	// reportCommands go on without the answers that they do not get, so they return no error for a cancelled call.
	reportCommands = []string{"describe", "explain", "get", "lag", "list"}
)

// exitCancelled is exit for a command whose context was cancelled. It rewords the error, and keeps the error's exit
// code. A command that has done all of its work succeeds.
func (a *app) exitCancelled(c *cobra.Command, err error) int {
	if err == nil && slices.Contains(reportCommands, c.Name()) {
		err = cutShort("the output may be incomplete")
	}
	if err == nil || slices.Contains(hostCommands, c.Name()) {
		return a.exit(c, err)
	}
	line, exit := a.explain(c, err)
	ofCall := code.Of(err)
	dryRun, _ := c.Flags().GetBool("dry-run") // false without such a flag
	switch state, known := stoppedState(err); {
	case ofCall != nil && !errors.Is(err, context.Canceled): // A refusal has come first.
	case dryRun:
		line = "a dry run changes nothing"
	case known:
		line = state
	case ofCall != nil: // The code of an unknown outcome, QUORUM_LOST, would blame the fleet.
		line = callWords.Replace(codeInText.ReplaceAllString(ofCall.Text, ""))
	}
	a.complain("cancelled: " + line)
	return exit
}

// callWords shorten what the client says of a cancelled call, which may be the last of several.
var callWords = strings.NewReplacer(
	"the call was cancelled: it had no effect", "the last call had no effect",
	"the call was cancelled before its answer: the outcome is unknown", "the last call may have taken effect")

// codeInText is the code of a refusal that an earlier try has met. That refusal has not ended the command.
var codeInText = regexp.MustCompile(`[A-Z_]+ \(0x[0-9a-f]{4}\): `)

// stoppedError is an error that knows how far its command has come.
type stoppedError struct {
	error
	state string
}

func (e *stoppedError) Unwrap() error { return e.error }

// ifCancelled adds to err what a cancelled command says in its place: what is done, and what goes on or is left to do.
// A nil error stays nil.
func ifCancelled(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &stoppedError{err, fmt.Sprintf(format, args...)}
}

// stoppedState returns the text that OnCancel has attached to err, and whether there is one.
func stoppedState(err error) (state string, ok bool) {
	if stopped, ok := errors.AsType[*stoppedError](err); ok {
		return stopped.state, true
	}
	return "", false
}

// cutShort is the error of a command that has noticed the cancel by itself.
func cutShort(state string) error {
	return &code.Error{Code: code.Cancelled, Effect: code.EffectNone, Text: state, Cause: context.Canceled}
}

// untilStopped lets Ctrl-C end a read of stdin. The read itself cannot be cancelled, and ends with the process.
func untilStopped[T any](ctx context.Context, read func() (T, error)) (value T, err error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := read()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		if ctx.Err() == nil { // Else the same Ctrl-C may have ended the writer of a pipe in the middle of a line.
			return r.value, r.err
		}
	case <-ctx.Done():
	}
	return value, context.Cause(ctx)
}

// stoppable is a reader whose reads end with a context.
type stoppable struct {
	ctx context.Context
	r   io.Reader
	own []byte // An abandoned read must not write to the caller's buffer.
}

// newStoppable returns a reader of r whose reads end when ctx does, even if r blocks.
func newStoppable(ctx context.Context, r io.Reader) io.Reader { return &stoppable{ctx: ctx, r: r} }

func (s *stoppable) Read(p []byte) (int, error) {
	if s.ctx.Err() != nil {
		return 0, context.Cause(s.ctx)
	}
	s.own = slices.Grow(s.own[:0], len(p))[:len(p)]
	n, err := untilStopped(s.ctx, func() (int, error) { return s.r.Read(s.own) })
	return copy(p, s.own[:n]), err
}

// readingFiles makes a command's function of one that only reads files, perhaps for hours. Ctrl-C abandons the reading.
func readingFiles(read func(args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		_, err := untilStopped(cmd.Context(), func() (any, error) { return nil, read(args) })
		return ifCancelled(err, "not all of %s was read", args[0])
	}
}

// outlasting returns a context that ends some time after ctx, or with release.
func outlasting(ctx context.Context, by time.Duration) (_ context.Context, release func()) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, func() { stop(); cancel() }
}
