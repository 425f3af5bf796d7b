package home

import (
	"context"
	"math"
	"time"

	"github.com/tierq/tierq/queue"
)

// maxFailures is where the count of a message's failures stops. The rest of a uint32 is room for claims, which apply
// counts by itself.
const maxFailures = math.MaxInt32

// failures is a message's count after one more failure.
func (e *entry) failures() uint32 { return min(e.attempts, maxFailures-1) + 1 }

// leaseAttempt is a message's count after its present lease has failed.
func (e *entry) leaseAttempt() uint32 {
	if e.counted {
		return e.attempts
	}
	return e.failures()
}

// exhausts says whether so many failures leave no attempt.
func (l *Ledger) exhausts(failures uint32) bool {
	return !l.cfg.UnlimitedAttempts && failures >= l.cfg.MaxAttempts
}

// spent says whether the next receive makes a dead letter of a message. The stored count and the present configuration
// decide, so the answer is the same at every home.
//
// The last failure is stored like any other, so no extra state is needed. The receive that picks a spent message
// proposes the dead letter, and picks the next message.
func (l *Ledger) spent(e *entry) bool { return l.cfg.DeadAtReceive && l.exhausts(e.attempts) }

// bury begins to make a dead letter of a picked message that is spent. An ack that comes from here on is too late.
func (l *Ledger) bury(e *entry, now time.Duration) {
	o := l.decide(e, queue.ExpireEntry{Kind: queue.ExpireDead, Attempts: e.attempts, Reason: e.reason}, now)
	o.runOut = true
	l.buried = append(l.buried, o)
	l.awaited.add(o)
}

// prompt says whether a receive without a wait still waits for failures that are being recorded. It does in a group
// with an option of dispatch, whose consumers expect a message back as soon as its lease has ended.
//
// The receive waits up to two thirds of a second, and only for an expired lease without a backoff. DeadAtReceive and
// Fair are such options.
func (l *Ledger) prompt() bool { return l.cfg.Level() >= queue.LevelDispatch }

// openOps is Expire entries, oldest first, that may be unresolved.
type openOps []*op

func (s *openOps) add(ops ...*op) {
	s.any()
	*s = append(*s, ops...)
}

// any says whether one of the entries is unresolved. It forgets the resolved ones in front.
func (s *openOps) any() bool {
	for i, o := range *s {
		if o.e.exp == o || o.e.then == o {
			*s = (*s)[i:]
			return true
		}
	}
	*s = nil
	return false
}

// awaitBuried holds a finished receive back until the dead letters that it made are applied, but no longer than a
// receive without a wait may take.
func (g *group) awaitBuried(w *waiter) {
	if len(w.buried) == 0 || len(w.out) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, 2*g.k.o.HomeLease/3)
	defer cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	// Whatever ends the wait, the receive has its messages.
	_ = g.await(ctx, false, func() (bool, error) { return g.led != w.led || !w.buried.any(), nil })
}
