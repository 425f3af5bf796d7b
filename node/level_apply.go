package node

import "time"

// applyTimeout is how long a committed proposal may wait for its apply before the shard is read-only all the same.
const applyTimeout = 3 * time.Second

// applyWatch tells a slow apply from a lost quorum while the log does not grow. A few publishers of large batches
// cause that: all of them wait for entries that are committed. Guarded by quorumLevel.mu.
type applyWatch struct {
	// onlyApplying reports whether the whole log is committed, and not yet applied. Nil turns the watch off.
	onlyApplying func() bool
	boot         func() time.Duration

	armed bool          // a look is scheduled
	until time.Duration // the last look excuses late proposals up to this time
}

// watchApplyLocked looks at the log while proposals are pending. When their outcome arrives, the evidence is gone.
func (l *quorumLevel) watchApplyLocked() {
	w := &l.apply
	if w.onlyApplying == nil || w.armed || len(l.pending) == 0 {
		return
	}
	w.armed = true
	time.AfterFunc(slowProposal, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		w.armed = false
		l.advanceLocked(w.boot())
		l.watchApplyLocked()
	})
}

// excuses reports whether a proposal of this age had its commit at a recent look.
func (w *applyWatch) excuses(age, now time.Duration) bool {
	if w.onlyApplying != nil && w.onlyApplying() {
		w.until = now + quorumAckTimeout
	}
	return now < w.until && age < applyTimeout
}
