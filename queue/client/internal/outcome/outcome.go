// Package outcome judges a handler's result for those who report it: the log of jobs, tracing and metrics.
package outcome

import (
	"context"
	"errors"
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
	// Interrupted is an error after a stop or a lost lease has ended the handler's context.
	Interrupted Outcome = "interrupted"
)

// All lists every outcome.
var All = []Outcome{Ack, Nack, Reject, Release, Interrupted}

// Of returns the outcome of a handler that was called with ctx, and has returned err.
func Of(ctx context.Context, err error) Outcome {
	_, rejected := errors.AsType[*client.Reject](err)
	_, putOff := errors.AsType[*client.NackAfter](err)
	_, held := errors.AsType[*client.Hold](err)
	switch {
	case err == nil:
		return Ack
	case held, errors.Is(err, client.ErrRelease):
		return Release
	case rejected:
		return Reject
	case !putOff && errors.Is(ctx.Err(), context.Canceled):
		return Interrupted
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
