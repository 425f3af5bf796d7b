package home

import (
	"time"

	"go.uber.org/zap"
)

const (
	// unreadableHold is how long a group hands nothing out after a hand-out has failed to read. Each try may read a
	// block of 16 MiB under the group's lock.
	unreadableHold = 250 * time.Millisecond
	// faultLogEvery bounds the log lines about a fault that lasts.
	faultLogEvery = 10 * time.Second
)

// readFaults is what a group remembers of failed reads of the state. Its times are by the boot clock.
type readFaults struct {
	last     error
	count    uint64
	blocking bool          // the last try to build the ledger or to hand out has failed
	retryAt  time.Duration // of the hand-out
	logAfter time.Duration
}

// fault reports a failed read of the state. What needed it is tried again.
func (g *group) fault(err error) {
	g.faults.last = err
	g.faults.count++
	if now := g.k.o.Boot(); now >= g.faults.logAfter {
		g.faults.logAfter = now + faultLogEvery
		g.k.log.Error("read of a group's state", zap.String("group", g.info.Name), zap.Error(err))
	}
	if g.k.o.OnReadFailed != nil {
		g.k.o.OnReadFailed(err)
	}
}

// holdUnreadable pauses the hand-out after a failed read, and returns when to try again.
func (g *group) holdUnreadable(w *waiter, now time.Duration) time.Duration {
	w.why, g.faults.retryAt, g.faults.blocking = unreadable, now+unreadableHold, true
	return g.faults.retryAt
}
