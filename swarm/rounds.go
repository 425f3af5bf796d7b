package swarm

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

const (
	// maxOnDemand bounds the rounds on demand that a host runs at once, beside one scheduled round. Others wait.
	maxOnDemand = 2
	// keptRounds is how many rounds of a shard Await knows.
	keptRounds = 4
)

// Check begins a round of a shard that has a replica on this host, or joins a round that another caller has begun.
func (a *Auditor) Check(shard uint64) Report { return a.rounds.begin(shard, true).progress() }

// Await returns a round's result, or its progress when ctx ends; false if this host does not know the round, or stops.
func (a *Auditor) Await(ctx context.Context, shard, round uint64) (Report, bool) {
	r := a.rounds.find(shard, round)
	if r == nil {
		return Report{}, false
	}
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	return r.progress(), a.tasks.ctx.Err() == nil
}

// rounds holds the rounds that this host runs, one at a time for each shard.
type rounds struct {
	a     *Auditor
	slots chan struct{} // of rounds on demand

	mu      sync.Mutex
	byShard map[uint64]*shardRounds
}

type shardRounds struct {
	recent []*round
	// wanted says that a replica has asked for a round. No scheduled round begins within rest after the last one ended.
	wanted bool
	ended  time.Time
	rest   time.Duration
}

func newRounds(a *Auditor) *rounds {
	return &rounds{a: a, slots: make(chan struct{}, maxOnDemand), byShard: map[uint64]*shardRounds{}}
}

func (rs *rounds) with(shard uint64, f func(*shardRounds)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byShard[shard] == nil {
		rs.byShard[shard] = &shardRounds{}
	}
	f(rs.byShard[shard])
}

// forgetUnused forgets the shards that are deleted or cold. It does not go by the records, because a late call may note
// a shard after its record is gone.
func (rs *rounds) forgetUnused() {
	rs.mu.Lock()
	shards := slices.Collect(maps.Keys(rs.byShard))
	rs.mu.Unlock()
	for _, shard := range shards {
		deleted, cold := rs.a.host.Deleted(shard), rs.a.isCold(shard)
		rs.mu.Lock()
		// A caller may still come for the result of a cold shard's round.
		if s := rs.byShard[shard]; deleted || cold && s.running() == nil && time.Since(s.ended) > abandonAfter {
			delete(rs.byShard, shard)
		}
		rs.mu.Unlock()
	}
}

func (rs *rounds) runs(shard uint64) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	s := rs.byShard[shard]
	return s != nil && s.running() != nil
}

func (rs *rounds) find(shard, id uint64) *round {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if s := rs.byShard[shard]; s != nil {
		if at := slices.IndexFunc(s.recent, func(r *round) bool { return r.id == id }); at >= 0 {
			return s.recent[at]
		}
	}
	return nil
}

func (rs *rounds) want(shards []uint64) {
	for _, shard := range shards {
		if own, ok := rs.a.host.Replica(shard); ok && own.LeaderHost == rs.a.opts.Self {
			rs.with(shard, func(s *shardRounds) { s.wanted = true })
		}
	}
}

// running returns the shard's newest round if that round has not ended.
func (s *shardRounds) running() *round {
	if n := len(s.recent); n > 0 && !isClosed(s.recent[n-1].done) {
		return s.recent[n-1]
	}
	return nil
}

// begin starts or joins a round. A round on demand does not join a scheduled round, which checks less, but follows it.
func (rs *rounds) begin(shard uint64, onDemand bool) (r *round) {
	rs.with(shard, func(s *shardRounds) {
		before := s.running()
		if r = before; before != nil && (before.onDemand || !onDemand) {
			return
		}
		next := &round{a: rs.a, shard: shard, id: rand.Uint64N(1<<53) + 1, onDemand: onDemand, done: make(chan struct{})}
		next.report = Report{Shard: shard, Round: next.id, Began: time.Now().UTC(), Phase: PhaseCheckpoint}
		r, s.recent = next, append(s.recent[max(0, len(s.recent)+1-keptRounds):], next)
		if !rs.a.tasks.start(func(ctx context.Context) { rs.run(ctx, next, before) }) {
			close(next.done)
		}
	})
	return r
}

func (rs *rounds) run(ctx context.Context, r, before *round) {
	if before != nil {
		<-before.done
	}
	for rs.a.prover.inRound(r.shard) && ctx.Err() == nil { // a new checkpoint would end a former leader's round
		ctxtime.Sleep(ctx, retryEvery)
	}
	if r.onDemand {
		rs.slots <- struct{}{}
		defer func() { <-rs.slots }()
	}
	a := rs.a
	afterAlarm := a.records.get(r.shard).Alarm
	report := r.run(ctx)
	if ctx.Err() == nil {
		a.opts.OnRound(report, afterAlarm)
	}
	leftOut := r.present().any(func(s *seat) bool { return !s.examined() })
	rs.with(r.shard, func(s *shardRounds) {
		if !leftOut || r.onDemand {
			s.rest = 0
		}
		s.wanted, s.ended, s.rest = false, time.Now(), min(max(2*s.rest, a.soon()), a.opts.Interval)
		r.update(func() { r.report, r.seats = report, nil })
		close(r.done)
	})
}
