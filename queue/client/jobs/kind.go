package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/tierq/tierq/internal/jsonfault"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/outcome"
)

const (
	// KindHeader is the header that names a job's kind. Jobs are stored with it; do not rename.
	KindHeader = "kind"
	// MaxKindBytes bounds the name of a kind.
	MaxKindBytes = 128
)

// Kind names a kind of job whose payload is a T. Producers and workers share the declaration:
//
//	const welcome jobs.Kind[Mail] = "welcome"
//
// A name is UTF-8, and has 1 to MaxKindBytes bytes.
type Kind[T any] string

// Job is what a handler gets: the decoded payload, and the delivery with its id, attempt, key and headers.
type Job[T any] struct {
	Payload T
	*client.Delivery
}

// Route connects a kind with its handler. [Kind.Handle] makes a Route.
type Route struct {
	kind    string
	handler client.Handler
	source  any // the program's function, which the history names
	timeout time.Duration

	attempts   int
	backoff    func(attempt int) time.Duration
	badBackoff error // for Worker.Validate
}

// Handle returns the route that decodes the jobs of kind k, and calls handler with each. The handler's context ends at
// the time limit, when the job's lease is lost, or when the worker stops and DrainTimeout has passed.
func (k Kind[T]) Handle(handler func(context.Context, Job[T]) error) Route {
	if handler == nil {
		return Route{kind: string(k)} // Worker.Validate names the mistake.
	}
	return Route{kind: string(k), source: handler, handler: func(ctx context.Context, d *client.Delivery) error {
		job := Job[T]{Delivery: d}
		if err := json.Unmarshal(d.Body, &job.Payload); err != nil {
			why := cmp.Or(jsonfault.Find(d.Body), outcome.Text(err))
			return &client.Reject{Reason: "the payload does not decode: " + why}
		}
		return handler(ctx, job)
	}}
}

// WithTimeout returns the route with a time limit of its own, in place of [Worker.Timeout]. Below 0 there is no limit.
func (r Route) WithTimeout(limit time.Duration) Route {
	r.timeout = limit
	return r
}

func checkKind(kind string) error {
	if kind == "" || len(kind) > MaxKindBytes || !utf8.ValidString(kind) {
		return fmt.Errorf("the kind %.40q is not a valid name: use 1 to %d bytes of UTF-8", kind, MaxKindBytes)
	}
	return nil
}
