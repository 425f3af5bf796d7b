package work

import (
	"context"
	"strings"
	"time"

	"github.com/tierq/tierq/internal/escape"
	"github.com/tierq/tierq/queue/client"
)

// Target does the jobs of a Runner. It is safe for concurrent use.
type Target interface {
	// run returns nil, or a pointer to a failure, downError, startError, client.Hold or client.Reject.
	run(ctx context.Context, d *client.Delivery) error
	// probe returns an error if the target cannot take a job now.
	probe(ctx context.Context) error
}

// downError says that the target has not taken the job, and may come back.
type downError struct {
	error
	delay time.Duration // before the job is delivered again
}

// startError says that the target has not taken the job, and needs an operator.
type startError struct{ error }

// failure is a failed attempt.
type failure struct {
	what string
	// output comes from the target. It may quote the payload, so it goes into the reason but not into the log.
	output string
}

// maxReasonBytes is how much of a reason Consume passes on.
const maxReasonBytes = 200

func (f *failure) Error() string {
	if f.output == "" {
		return f.what
	}
	return f.what + ": " + f.output
}

// oneLine makes a target's output a line of printable UTF-8.
func oneLine(text string) string {
	separates := func(r rune) bool { return r == ' ' || escape.Hidden(r) }
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, ""), separates), " ")
}

// holdScope returns what waits with a job that is put off.
func holdScope(d *client.Delivery) client.Scope {
	if len(d.Key) == 0 {
		return client.ScopeMessage
	}
	return client.ScopeKey
}
