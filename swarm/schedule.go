package swarm

import (
	"context"
	"slices"
	"time"
)

// overdueIntervals is for how many intervals a replica may need a round before History calls it overdue.
const overdueIntervals = 3

// soon is how long a replica waits before it asks for a round, and the least pause between a shard's scheduled rounds.
func (a *Auditor) soon() time.Duration { return min(30*time.Second, a.opts.Interval/4) }

// elapsed says whether a period has passed. Each shard shortens the period by its own share of a tenth, so that shards
// of the same age drift apart. A time far in the future comes from a wrong clock, and counts as long ago.
func elapsed(since time.Time, period time.Duration, shard uint64) bool {
	share := time.Duration(shard * 0x9e3779b97f4a7c15 >> 54) // below 1024
	return time.Since(since).Abs() >= period-period/10/1024*share
}

// asker is the upkeep of a host's replicas. It notes which of them need a round, and asks their leaders.
type asker struct {
	*Auditor
	// since says for each shard since when its replica has wanted a round without asking.
	since map[uint64]time.Time
}

func (k asker) keepUp(ctx context.Context) {
	k.prover.dropIf(func(p *proof) bool { return time.Since(p.asked) > abandonAfter })
	k.rounds.forgetUnused()
	if cold := k.opts.Cold; cold != nil && k.records.coldCount() > 2*cold.Shards() { // Most of those are deleted.
		k.records.forgetCold(func(shard uint64) bool { return !k.isCold(shard) })
	}
	byLeader := map[uint64][]uint64{}
	for _, shard := range k.records.shards() {
		seen := k.records.get(shard)
		own, runs := k.host.Replica(shard)
		switch {
		case !runs && k.host.Deleted(shard):
			k.records.remove(shard)
			delete(k.since, shard)
		case !runs && (k.isCold(shard) || k.hasLeft(shard)):
			k.records.shed(shard, seen)
			delete(k.since, shard)
		case len(k.host.Members(shard)) == 1: // A single server has nothing to compare, so no round becomes overdue.
			delete(k.since, shard)
		case !runs || !k.noteNeed(shard, own) || k.prover.inRound(shard):
			delete(k.since, shard)
		case k.since[shard].IsZero():
			k.since[shard] = time.Now()
		case time.Since(k.since[shard]) >= k.soon() && own.LeaderHost != 0:
			k.since[shard] = time.Now()
			byLeader[own.LeaderHost] = append(byLeader[own.LeaderHost], shard)
		}
	}
	for host, shards := range byLeader {
		_, _ = k.call(ctx, host, request{Op: opWant, Shards: shards}, callTimeout) // repeated until a round comes
	}
	k.records.saveAll()
}

// noteNeed records since when a replica needs a round, and says whether the round should come soon.
func (a *Auditor) noteNeed(shard uint64, own Replica) (soon bool) {
	r := a.records.get(shard)
	soon = r.Wanted || r.Version != a.opts.Version || r.Recovery != own.Recovery || a.suspectLeft(r.Last) ||
		r.Checkpoint != own.Checkpoint && own.Applied > r.Index // that checkpoint's round did not end here
	if (soon || own.Applied > r.Index || a.opts.InMemory) && r.Needed.IsZero() {
		a.records.change(shard, func(now *record) {
			if now.Compared.Equal(r.Compared) { // no round has ended meanwhile
				now.Needed = time.Now()
			}
		})
	}
	return soon
}

// suspectLeft says whether a replica that a round found wrong or different is no longer in the shard.
func (a *Auditor) suspectLeft(last Report) bool {
	return slices.ContainsFunc(last.Replicas, func(row ReplicaReport) bool {
		return row.suspect() &&
			!slices.ContainsFunc(a.host.Members(last.Shard), func(m Member) bool { return m.Replica == row.Replica })
	})
}

// runDueRounds runs the due rounds of the shards that this host leads, one after the other.
//
// While rounds leave out a reachable replica, the pause between them doubles, up to the configured interval. No round
// is scheduled while fewer than two replicas can be asked.
func (a *Auditor) runDueRounds(ctx context.Context) {
	for _, shard := range a.records.shards() {
		if ctx.Err() == nil && a.roundIsDue(shard) {
			<-a.rounds.begin(shard, false).done
		}
	}
}

func (a *Auditor) roundIsDue(shard uint64) (due bool) {
	own, runs := a.host.Replica(shard)
	leads := runs && own.LeaderHost == a.opts.Self
	needed := a.records.get(shard).Needed
	a.rounds.with(shard, func(s *shardRounds) {
		s.wanted = s.wanted && leads
		due = leads && s.running() == nil && time.Since(s.ended) >= s.rest &&
			(s.wanted || !needed.IsZero() && elapsed(needed, a.opts.Interval, shard))
	})
	if !due || a.prover.inRound(shard) { // a former leader may still run its round
		return false
	}
	return len(slices.DeleteFunc(a.host.Members(shard), func(m Member) bool { return m.Absent != "" })) > 1
}
