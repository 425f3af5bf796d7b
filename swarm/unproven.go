package swarm

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

const (
	// proofTick is how often a host looks for unproven replicas.
	proofTick = 250 * time.Millisecond
	// The pause after a round that has left a replica unproven doubles from firstProofRest to maxProofRest.
	firstProofRest = time.Second
	maxProofRest   = 5 * time.Minute
)

// proveFetched runs the rounds that unproven replicas wait for, one after the other, until ctx ends.
//
// An unproven replica ignores a round that did not use its digest, because that round may have judged the replica's
// earlier state.
func (a *Auditor) proveFetched(ctx context.Context) {
	type rest struct {
		since  time.Time
		length time.Duration
	}
	for rests := map[uint64]rest{}; ctxtime.Sleep(ctx, proofTick) == nil; {
		before := rests
		rests = map[uint64]rest{}
		for _, shard := range a.host.Unproven() {
			r := before[shard]
			if time.Since(r.since) >= r.length && a.runsProof(shard) && ctx.Err() == nil {
				<-a.rounds.begin(shard, false).done
				r = rest{time.Now(), min(max(2*r.length, firstProofRest), maxProofRest)}
			}
			rests[shard] = r
		}
	}
}

// runsProof says whether a round could prove a replica now, and is this host's to run. The leader's host runs the
// round, or the first host that can compare if the leader cannot.
func (a *Auditor) runsProof(shard uint64) bool {
	own, runs := a.host.Replica(shard)
	able := slices.DeleteFunc(a.host.Members(shard), func(m Member) bool { return m.Absent != "" || m.Quarantined })
	if !runs || own.LeaderHost == 0 || len(able) < 2 || !anyUnproven(able) || a.prover.inRound(shard) {
		return false
	}
	leader := slices.IndexFunc(able, func(m Member) bool { return m.Host == own.LeaderHost })
	return able[max(0, leader)].Host == a.opts.Self
}

func anyUnproven(members []Member) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Unproven })
}

// holdOf returns the life of a shard's snapshot. A proof gets the time to read a state of any size, because the
// unproven replica would otherwise never serve.
func (a *Auditor) holdOf(shard uint64) time.Duration {
	if !anyUnproven(a.host.Members(shard)) {
		return a.opts.SnapshotHold
	}
	own, _ := a.host.Replica(shard)
	reading := time.Duration(own.SizeBytes/uint64(a.opts.ReadBytesPerSecond)) * time.Second
	return a.opts.SnapshotHold + maxSnapshots*reading
}
