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

// IsCancelled reports whether a signal, such as Ctrl-C, has ended ctx. It returns false if ctx has ended because
// --timeout expired.
func IsCancelled(ctx context.Context) bool { return ctx.Err() == context.Canceled }

// cancelTextError wraps an error with the text to print instead if the user has cancelled the command.
type cancelTextError struct {
	error
	text string
}

func (e *cancelTextError) Unwrap() error { return e.error }

// OnCancel attaches a text to err that the program prints instead of err if the user has cancelled the command. The
// text should say what is done, and what continues or is left to do. OnCancel returns nil if err is nil.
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

// Cancelled returns the error for a command that has noticed by itself that its context was cancelled. The given text
// tells the user how far the command has come.
func Cancelled(state string) error {
	return &code.Error{Code: code.Cancelled, Effect: code.EffectNone, Text: state, Cause: context.Canceled}
}

// readUntilCancelled runs read in a goroutine, and returns early with the context's error if ctx ends. This lets Ctrl-C
// interrupt a blocking read of stdin. The read itself cannot be cancelled, so its goroutine may stay until the process
// exits.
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
		// Data that arrives after a cancel is dropped: the same Ctrl-C may have killed the writer of a pipe in the
		// middle of a line.
		if ctx.Err() == nil {
			return r.value, r.err
		}
	case <-ctx.Done():
	}
	return value, context.Cause(ctx)
}

// contextReader wraps a reader so that a blocked Read returns when the context ends.
type contextReader struct {
	ctx context.Context
	r   io.Reader
	// The field own is a private buffer to read into, because an abandoned read must not write to the caller's buffer
	// later.
	own []byte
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

// FileRunE returns a cobra RunE function for a command that only reads local files. Reading can take hours and takes no
// context, so Ctrl-C makes the command return without waiting for the given function to finish.
func FileRunE(read func(args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		_, err := readUntilCancelled(cmd.Context(), func() (any, error) { return nil, read(args) })
		return OnCancel(err, "not all of %s was read", args[0])
	}
}
