// Package task runs a host's background work, and has the signals by which the host's parts wake one another.
package task

import (
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// Group is the background work of one host. All of that work ends with the group's context.
type Group struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	begun   time.Time
}

// NewGroup returns a group that runs until Stop.
func NewGroup() *Group {
	ctx, cancel := context.WithCancel(context.Background())
	return &Group{ctx: ctx, cancel: cancel, begun: time.Now()}
}

// Context ends with Stop.
func (g *Group) Context() context.Context { return g.ctx }

// Uptime is the time since NewGroup.
func (g *Group) Uptime() time.Duration { return time.Since(g.begun) }

// Go runs f in a goroutine. f must return soon after its context has ended.
func (g *Group) Go(f func(context.Context)) { g.running.Go(func() { f(g.ctx) }) }

// Stop ends the context, and does not wait.
func (g *Group) Stop() { g.cancel() }

// Stopped says whether Stop was called.
func (g *Group) Stopped() bool { return g.ctx.Err() != nil }

// Wait returns when all functions of Go have returned.
func (g *Group) Wait() { g.running.Wait() }

// Await waits for c. The error is DEADLINE_EXCEEDED if ctx ends first, and SHUTTING_DOWN if the group is stopped first.
func (g *Group) Await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
	case <-g.ctx.Done():
		return ShuttingDown()
	}
}

// ShuttingDown returns the error of a call to a host that closes.
func ShuttingDown() *code.Error {
	return code.New(code.ShuttingDown, "%s", code.ShuttingDown.Info().Text)
}

// Pause waits for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// WithDefaultTimeout gives ctx a timeout, unless ctx has a deadline.
func WithDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}
