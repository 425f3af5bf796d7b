// Package outcome judges a handler's result for those who report it: the log of jobs, tracing and metrics.
package outcome

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tierq/tierq/queue/client"
)

// Outcome is how a handler has ended. The values are labels of a metric; do not rename.
type Outcome string

const (
	Ack     Outcome = "ack"
	Nack    Outcome = "nack"
	Reject  Outcome = "reject"
	Release Outcome = "release"
	// Interrupted is an error during a stop or after a lost lease, or work that was lost in another process's crash.
	Interrupted Outcome = "interrupted"
)

// All lists every outcome.
var All = []Outcome{Ack, Nack, Reject, Release, Interrupted}

// ErrStopping is wrapped around the error of a job that has failed while its worker stops.
var ErrStopping = fmt.Errorf("%w, because the worker stops", client.ErrRelease)

type lastAttemptKey struct{}

// WithLastAttempt marks the context of a job whose kind allows no further attempt, so that its failure is a reject.
func WithLastAttempt(ctx context.Context) context.Context {
	return context.WithValue(ctx, lastAttemptKey{}, true)
}

// Of returns the outcome of a handler that was called with ctx, and has returned err.
func Of(ctx context.Context, err error) Outcome {
	_, rejected := errors.AsType[*client.Reject](err)
	_, putOff := errors.AsType[*client.NackAfter](err)
	_, held := errors.AsType[*client.Hold](err)
	_, unhandled := errors.AsType[*client.Unhandled](err)
	switch {
	case err == nil:
		return Ack
	case errors.Is(err, ErrStopping), errors.Is(err, client.ErrAbandon):
		return Interrupted
	case held, unhandled, errors.Is(err, client.ErrRelease):
		return Release
	case rejected:
		return Reject
	case !putOff && errors.Is(ctx.Err(), context.Canceled):
		return Interrupted
	case ctx.Value(lastAttemptKey{}) != nil:
		return Reject
	}
	return Nack
}

// Failed reports whether the handler or its message is at fault. A deploy must not look like failures.
func (o Outcome) Failed() bool { return o == Nack || o == Reject }

// maxTextBytes bounds the text of an error, which can quote a payload of megabytes.
const maxTextBytes = 1024

// Text returns the beginning of an error's text, as UTF-8.
func Text(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), maxTextBytes)], "")
}
