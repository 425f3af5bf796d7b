package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/queue/code"
)

// IsCancelled reports whether a signal has ended ctx. A --timeout that has run out is no cancel.
func IsCancelled(ctx context.Context) bool { return ctx.Err() == context.Canceled }

// cancelTextError is an error that knows how far its command has come.
type cancelTextError struct {
	error
	text string
}

func (e *cancelTextError) Unwrap() error { return e.error }

// OnCancel adds to err what a cancelled command says in its place: what is done, and what goes on or is left to do.
// A nil error stays nil.
func OnCancel(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &cancelTextError{err, fmt.Sprintf(format, args...)}
}

// CancelText returns the text that OnCancel has attached to err, and whether there is one.
func CancelText(err error) (state string, ok bool) {
	if stopped, ok := errors.AsType[*cancelTextError](err); ok {
		return stopped.text, true
	}
	return "", false
}

// Cancelled is the error of a command that has noticed the cancel by itself.
func Cancelled(state string) error {
	return &code.Error{Code: code.Cancelled, Effect: code.EffectNone, Text: state, Cause: context.Canceled}
}

// readUntilCancelled lets Ctrl-C end a read of stdin. The read itself cannot be cancelled, and ends with the process.
func readUntilCancelled[T any](ctx context.Context, read func() (T, error)) (value T, err error) {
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

// contextReader is a reader whose reads end with a context.
type contextReader struct {
	ctx context.Context
	r   io.Reader
	own []byte // An abandoned read must not write to the caller's buffer.
}

// ContextReader returns a reader of r whose reads end when ctx does, even if r blocks.
func ContextReader(ctx context.Context, r io.Reader) io.Reader { return &contextReader{ctx: ctx, r: r} }

func (s *contextReader) Read(p []byte) (int, error) {
	if s.ctx.Err() != nil {
		return 0, context.Cause(s.ctx)
	}
	s.own = slices.Grow(s.own[:0], len(p))[:len(p)]
	n, err := readUntilCancelled(s.ctx, func() (int, error) { return s.r.Read(s.own) })
	return copy(p, s.own[:n]), err
}

// FileRunE makes a command's function of one that only reads files, perhaps for hours. Ctrl-C abandons the reading.
func FileRunE(read func(args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		_, err := readUntilCancelled(cmd.Context(), func() (any, error) { return nil, read(args) })
		return OnCancel(err, "not all of %s was read", args[0])
	}
}
