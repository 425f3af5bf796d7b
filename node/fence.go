package node

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// fence ends the calls that are still at a desk when the desk's replica is withheld. A fence never opens again: a
// released replica gets a new desk. A nil fence is always open.
type fence struct {
	closed  atomic.Bool
	refusal func() *code.Error
}

func (f *fence) isClosed() bool { return f != nil && f.closed.Load() }

// or returns the refusal if the fence is closed, else err. Call it after a read, before the answer.
func (f *fence) or(err error) error {
	if f.isClosed() {
		return f.refusal()
	}
	return err
}

// doubted replaces the result of a command that a withheld replica has applied: the others may have decided otherwise.
func doubted() error {
	return code.Maybe(code.QuorumLost, nil,
		"this host's replica was isolated during the call, so the outcome is unknown: repeat the call")
}

// fencedRaft proposes and confirms nothing once its fence is closed.
type fencedRaft struct {
	hostRaft
	fence *fence
}

func (r fencedRaft) Propose(ctx context.Context, cmd []byte) (queue.Result, error) {
	if r.fence.isClosed() {
		return queue.Result{}, r.fence.refusal()
	}
	res, err := r.hostRaft.Propose(ctx, cmd)
	if err == nil && r.fence.isClosed() {
		return queue.Result{}, doubted()
	}
	return res, err
}

func (r fencedRaft) ProposeAsync(cmd []byte, timeout time.Duration, done func(queue.Result, int, error)) {
	if r.fence.isClosed() {
		go func() { done(queue.Result{}, 0, r.fence.refusal()) }()
		return
	}
	r.hostRaft.ProposeAsync(cmd, timeout, done) // desk.publish looks at the fence again
}

func (r fencedRaft) ReadIndex(ctx context.Context) error {
	return r.fence.or(r.hostRaft.ReadIndex(ctx))
}

// fencedWriter breaks a backup off when its fence closes.
type fencedWriter struct {
	w     io.Writer
	fence *fence
}

func (w fencedWriter) Write(b []byte) (int, error) {
	if w.fence.isClosed() {
		return 0, w.fence.refusal()
	}
	return w.w.Write(b)
}
