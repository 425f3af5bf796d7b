package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/client/internal/failure"
)

// Failure says why an attempt has failed. The message's history keeps both texts; see [Client.GetJob].
type Failure struct {
	// Reason is one line, of which 255 bytes are kept.
	Reason string
	// Detail has the causes and the stack, or the end of a program's output. Its first and last 4 KiB are kept.
	Detail string
}

func (f Failure) settling(kind string, delay time.Duration) *settling {
	return &settling{kind: kind, delay: delay, reason: cutText(f.Reason, maxReasonBytes), detail: failure.Cut(f.Detail)}
}

// NackWith is Nack with a detail for the history.
func (c *Client) NackWith(ctx context.Context, queue, group string, delay time.Duration, f Failure,
	receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, f.settling("nack", delay), receipts)
}

// RejectWith is Reject with a detail for the history.
func (c *Client) RejectWith(ctx context.Context, queue, group string, f Failure,
	receipts ...string) ([]Settled, error) {
	return c.settle(ctx, homeOf(queue, group), nil, f.settling("reject", 0), receipts)
}

// WithDetail returns an error that settles a Handler's message as err does, and gives the history this detail in place
// of err's causes and stack. It returns nil if err is nil.
func WithDetail(err error, detail string) error {
	if err == nil {
		return nil
	}
	return &detailed{err, detail}
}

type detailed struct {
	error
	detail string
}

func (e *detailed) Unwrap() error { return e.error }

// detailOf returns the detail of a handler's error. The innermost WithDetail counts, since it is closest to the work.
func detailOf(err error, h Handler) string {
	given, ok := errors.AsType[*detailed](err)
	if !ok {
		return failure.Detail(err, h)
	}
	if _, deeper := errors.AsType[*detailed](given.error); deeper {
		return detailOf(given.error, h)
	}
	return given.detail
}

// processName names this process in a history, if its consumer has no name.
var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // The process id alone is still of use.
	return fmt.Sprintf("%s-%d", cutText(host, 64), os.Getpid())
})

// worker returns the name for the history, or "" if the settle adds no entry.
func (s *settling) worker() string {
	if s.kind == "nack" || s.kind == "reject" || s.reason != "" {
		return processName()
	}
	return ""
}
