package partition

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// finishWithin bounds the wait for the publishes that the batcher has taken before a pause.
	finishWithin = 2 * time.Second
	// copiesWithin is how long a new leader waits for the other full replicas to report, before it refuses publishes to
	// a strict queue.
	copiesWithin = 500 * time.Millisecond
	// carryFor bounds the repeats of a command that has found no leader. A hand-over takes about half a second.
	carryFor = 2 * time.Second
	// lookEvery is how often these waits look.
	lookEvery = 5 * time.Millisecond
)

// errPaused: the batcher takes no publish until its pause is over.
var errPaused = errors.New("the batcher is paused")

// pause is the time in which a batcher takes no publish. Guarded by batcher.mu.
type pause struct {
	holders int
	over    chan struct{} // nil: there is no pause
}

// pause makes add fail with errPaused until resume is called. What was added before goes on. Pauses may overlap.
func (b *batcher) pause() (resume func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.paused.holders++; b.paused.over == nil {
		b.paused.over = make(chan struct{})
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.paused.holders--; b.paused.holders == 0 {
			close(b.paused.over)
			b.paused.over = nil
		}
	}
}

// resumed returns a channel that is closed at the end of the pause; nil if there is no pause.
func (b *batcher) resumed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paused.over
}

func (b *batcher) empty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting) == 0 && b.inFlight == 0 && b.former == 0
}

// HoldPublishes holds new publishes until resume is called. It returns when the earlier publishes have their outcome,
// or after finishWithin, or when ctx ends. A held publish has no place in the order yet, so it may go to another leader
// without overtaking any.
func (p *Partition) HoldPublishes(ctx context.Context) (resume func()) {
	resume = p.batcher.pause()
	await(ctx, time.Now().Add(finishWithin), p.batcher.empty)
	return resume
}

// carried is proposed for a caller's command. A command that has found no leader, as in a hand-over or just after this
// host's start, is proposed again for carryFor or half of the caller's time.
func (p *Partition) carried(ctx context.Context, cmd queue.Command) (res queue.Result, err error) {
	wait := carryFor
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	await(ctx, time.Now().Add(wait), func() bool {
		res, err = p.proposed(ctx, cmd)
		e := code.Of(err)
		return e == nil || e.Code != code.NoLeader || e.Effect != code.EffectNone
	})
	return res, err
}

// await returns when done reports true, at end, or when ctx ends.
func await(ctx context.Context, end time.Time, done func() bool) {
	for !done() && time.Now().Before(end) && ctx.Err() == nil {
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
		}
	}
}

// awaitResume waits for the end of HoldPublishes, for half of the caller's time at most. It is bounded in bytes as
// awaitLeader is.
func (p *Partition) awaitResume(ctx context.Context, size int) error {
	resumed := p.batcher.resumed()
	if resumed == nil {
		return nil
	}
	defer p.held.Add(-int64(size))
	if p.held.Add(int64(size)) > queuedBytes {
		return &code.Error{Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 50}
	}
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	select {
	case <-resumed:
		return nil
	case <-ctx.Done():
		return noLeaderYet()
	}
}

// AwaitStrict returns when the publishes that a strict queue has admitted have their outcome. Call it after a host has
// said that it stops: without that host's copy their effect would be unknown.
func (p *Partition) AwaitStrict(ctx context.Context) {
	if p.reader.Meta().Options.Durability == queue.DurabilityStrict {
		p.HoldPublishes(ctx)()
	}
}

func (p *Partition) hostStops(host uint64) bool { return p.stops != nil && p.stops(host) }

// copyStays says whether another full replica is on a host that works, and has not said that it stops.
func (p *Partition) copyStays() bool {
	return slices.ContainsFunc(p.fleet.FullReplicas(p.shard), func(r Replica) bool {
		return r.Host != p.host && p.fleet.Works(r.Host) && !p.hostStops(r.Host)
	})
}

// lastCopyStops says whether the partition is about to have one copy only.
func (p *Partition) lastCopyStops() bool {
	return p.stops != nil && !p.copyStays() &&
		slices.ContainsFunc(p.fleet.FullReplicas(p.shard), func(r Replica) bool { return p.stops(r.Host) })
}

// awaitInSync counts the full replicas in sync. A new leader has no reports yet, so it waits once in each term.
func (p *Partition) awaitInSync(ctx context.Context) int {
	if n := p.raft.AwaitInSync(ctx); n >= 2 {
		return n
	}
	_, _, term, _ := p.raft.Leader()
	await(ctx, p.uncounted.since(term).Add(copiesWithin), func() bool { return p.raft.InSync() >= 2 || !p.copyStays() })
	return p.raft.InSync()
}

// firstInTerm remembers when something first happened in the newest term. The zero value is ready to use.
type firstInTerm struct {
	mu   sync.Mutex
	term uint64
	at   time.Time
}

func (f *firstInTerm) since(term uint64) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term > f.term {
		f.term, f.at = term, time.Now()
	}
	return f.at
}
