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
	// run returns nil, or a pointer to a failure, rejection, downError, startError or client.Hold.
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
	// detail is more of that output, with its lines, for the job's history.
	detail string
	// advice is set if a wrong set-up of the runner would fail like this, and says what to check.
	advice string
	// cut says that the connection broke, as it does when the application crashes.
	cut bool
}

// rejection makes a dead letter of the job.
type rejection struct{ reason, detail string }

func (r *rejection) Error() string { return "reject: " + r.reason }

const (
	// maxReasonBytes is how much of a reason Consume passes on.
	maxReasonBytes = 200
	// maxDetailBytes is how much of a detail the history keeps.
	maxDetailBytes = 8 << 10
)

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

// downDelay is the backoff of a job that the target has answered as if it were down. Retries are delivered before new
// jobs, so without a growing delay a few jobs that always get such an answer would keep the runner paused.
func downDelay(d *client.Delivery) time.Duration {
	if d.FirstDelivered.IsZero() {
		return time.Second
	}
	return min(max(time.Since(d.FirstDelivered)/4, time.Second), time.Hour)
}

// holdScope returns what waits with a job that is put off.
func holdScope(d *client.Delivery) client.Scope {
	if len(d.Key) == 0 {
		return client.ScopeMessage
	}
	return client.ScopeKey
}
