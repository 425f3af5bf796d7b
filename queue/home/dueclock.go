package home

import (
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Apply refuses to cancel or reschedule a message once the shard's clock has reached the message's due time. A home
// therefore delivers a delayed message only after it has applied a command that moves the clock that far. The log then
// decides between a cancel and a delivery, whichever replica is the home. If no other command moves the clock, the home
// proposes an empty one, a *tick*.

const (
	// tickEvery is the least time between two ticks, so that a stream of due messages shares them.
	tickEvery = 10 * time.Millisecond
	// freshClock is how far the shard's clock may lag before a receive waits for a tick, although other messages are
	// ready. Overdue messages thus keep their place in the order, and a busy shard never holds a receive up.
	freshClock queue.Stamp = 50
	// maxTicks bounds the ticks that are proposed together. A command moves the clock by at most an hour, so a shard
	// that has been idle for days needs many.
	maxTicks = 64
)

// ticker is the state of a keeper's ticks. The keeper's mu guards it.
type ticker struct {
	running bool
	hold    time.Duration // no tick begins before it
	pause   time.Duration
	failure error // of the last tick; nil if it was applied
}

// catchUp starts a tick if a delayed message is due by this host's time, and not yet by the shard's clock. It returns
// that clock, whether the waiter should wait for the tick, and when to try again if the tick cannot begin now.
func (g *group) catchUp(w *waiter, stamp queue.Stamp) (clock queue.Stamp, wait bool, again time.Duration) {
	meta := g.k.o.Reader.Meta()
	if meta.Counters.Delayed == 0 || meta.Clock >= stamp {
		return meta.Clock, false, never
	}
	due, ok, err := g.k.o.Reader.NextDue(queue.DelayedKey{VisibleAt: meta.Clock, Address: queue.MaxAddress})
	if err != nil {
		g.fault(err)
		due, ok = stamp, true
	}
	if !ok || due > stamp {
		return meta.Clock, false, never
	}
	// A host whose time is far ahead moves the clock no further than its deliveries need.
	again, failure := g.k.tick(meta.Clock, min(stamp, due+queue.Hour))
	return meta.Clock, failure == nil && due <= w.arrived && stamp-meta.Clock > freshClock, again
}

// tick moves the shard's clock towards a stamp, unless a tick is under way or has just ended. It returns when to ask
// again in the latter case, and why the last tick has failed.
func (k *Keeper) tick(clock, to queue.Stamp) (again time.Duration, failure error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t, now := &k.ticker, k.o.Boot()
	switch {
	case k.closed || t.running:
		return never, t.failure
	case now < t.hold:
		return t.hold, t.failure
	}
	t.running, t.hold = true, now+tickEvery
	k.wg.Go(func() {
		k.ticked(k.proposeTicks(min(1+int((to-clock-1)/queue.Hour), maxTicks), to))
		k.nudge()
	})
	return never, t.failure
}

// proposeTicks proposes n empty commands together, and returns the error of one that has failed.
func (k *Keeper) proposeTicks(n int, stamp queue.Stamp) error {
	var all sync.WaitGroup
	failures := make(chan error, n)
	for range n {
		all.Go(func() {
			if res, err := k.propose(k.ctx, &queue.Retention{Stamp: stamp}); err != nil {
				failures <- err
			} else if res.Code != code.OK {
				failures <- code.New(res.Code, "")
			}
		})
	}
	all.Wait()
	close(failures)
	return <-failures
}

func (k *Keeper) ticked(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := &k.ticker
	if t.running, t.failure = false, err; err == nil {
		t.pause = 0
		return
	}
	t.pause = min(max(2*t.pause, firstHold), maxHold)
	t.hold = k.o.Boot() + t.pause
}

// tickFailure is what a receive is told that has waited for a tick in vain. It is nil if the tick is only slow.
func (k *Keeper) tickFailure() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ticker.failure == nil {
		return nil
	}
	return &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, RetryAfterMs: 200, Cause: k.ticker.failure,
		Text: "delayed messages are due, and the partition cannot commit their delivery: repeat after a pause"}
}
