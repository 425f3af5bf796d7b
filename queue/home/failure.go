package home

import (
	"cmp"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue"
)

// DefaultGiveUpAfter is for how long a message may be released because no handler can start it.
const DefaultGiveUpAfter = 24 * time.Hour

// failure is what the home knows of a delivery that did not succeed.
type failure struct {
	outcome queue.Outcome
	reason  string
	detail  string
	worker  string
}

// keepsHistory says whether the shard stores histories and losses.
func (l *Ledger) keepsHistory() bool {
	l.atLevelEnds = l.atLevelEnds || l.reader.Meta().FormatLevel >= queue.LevelEnds
	return l.atLevelEnds
}

// attempt describes a live lease for its message's history, or returns nil if the shard keeps none. stamp is when the
// lease has ended.
func (l *Ledger) attempt(e *entry, f failure, now time.Duration, stamp queue.Stamp) *queue.Attempt {
	if !l.keepsHistory() {
		return nil
	}
	took := max(min(now, e.deadline)-e.handed, 0)
	return &queue.Attempt{
		Number: e.leaseAttempt(), Outcome: f.outcome, Started: stampBefore(stamp, took),
		DurationMs: uint64(took.Milliseconds()), Reason: f.reason, Detail: queue.CutDetail(f.detail),
		Consumer: cmp.Or(e.consumer.name, cutText(f.worker, queue.MaxNameBytes)),
	}
}

// release is the Expire entry that ends a lease, and leaves all counts as they are.
func (e *entry) release() queue.ExpireEntry {
	return queue.ExpireEntry{
		Kind: queue.ExpireRelease, Attempts: e.attempts, Losses: e.losses, UnhandledSince: e.unhandledSince,
	}
}

// takeStored takes over what an applied update or release has stored. The lease must have ended.
func (e *entry) takeStored(x *queue.ExpireEntry) {
	e.losses, e.unhandledSince = x.Losses, x.UnhandledSince
	if x.Kind == queue.ExpireUpdate {
		e.attempts, e.reason = x.Attempts, x.Reason
	} else if x.Attempt != nil {
		e.reason = x.Attempt.Reason
	}
}

// unhandled turns the release of a message that no handler could start into the entry that says so. The message
// becomes a dead letter if that has gone on for too long. The history gets only a new reason.
func (l *Ledger) unhandled(e *entry, x queue.ExpireEntry, o ReleaseOptions, at moment) queue.ExpireEntry {
	f := failure{outcome: queue.OutcomeUnhandled, reason: cutReason(o.Reason), worker: o.Worker}
	x.UnhandledSince = cmp.Or(e.unhandledSince, at.stamp)
	if limit := cmp.Or(o.GiveUpAfter, DefaultGiveUpAfter); at.stamp >= stampAfter(x.UnhandledSince, limit) {
		f.reason = cutReason(fmt.Sprintf("no handler could start it for %s: %s", limit, f.reason))
		x = queue.ExpireEntry{Kind: queue.ExpireDead, Attempts: e.attempts, Reason: f.reason}
	}
	if e.unhandledSince == 0 || f.reason != e.reason {
		x.Attempt = l.attempt(e, f, at.now, at.stamp)
	}
	return x
}
