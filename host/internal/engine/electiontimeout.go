package engine

import (
	"context"
	"time"
)

const (
	// An overloaded host multiplies its election timeout by overloadFactor, up to overloadTimeout.
	overloadFactor  = 4
	overloadTimeout = 2 * time.Second
)

// SetOverloaded lengthens the election timeout of all replicas, or restores it. It does not wait until the running
// replicas have the new timeout, because their step worker may be blocked. See ../election/DESIGN.md#overloaded-hosts.
func (e *Engine) SetOverloaded(overloaded bool) {
	e.overloaded.Store(overloaded)
	e.Tasks.Go(func(context.Context) {
		for run := range e.Replicas() {
			e.updateElectionTimeout(run)
		}
	})
}

// CurrentElectionTicks returns the shortest election timeout that now holds on this host, in ticks.
func (e *Engine) CurrentElectionTicks() uint64 {
	if !e.overloaded.Load() {
		return e.ElectionTicks
	}
	return max(e.ElectionTicks, min(overloadFactor*e.ElectionTicks, uint64(overloadTimeout/e.RTT)))
}

// updateElectionTimeout gives a running replica the current election timeout. Dragonboat has no API for that, so a new
// version of it must pass this file's tests.
func (e *Engine) updateElectionTimeout(run *Replica) {
	if !e.gate.enter() {
		return
	}
	defer e.gate.leave()
	raft, unlock := lockRaft(e.nodeHost, run.Shard)
	if !raft.IsValid() {
		return
	}
	defer unlock()
	// The timeout is read under the lock, so the last of several concurrent calls leaves the current value.
	ticks := e.CurrentElectionTicks()
	timeout := privateField[uint64](raft, "electionTimeout")
	// The elapsed ticks keep their share of the timeout. If only the timeout were shortened, a follower might campaign
	// at once, and a leader would panic at the next request for its vote.
	for _, name := range []string{"electionTick", "randomizedElectionTimeout"} {
		field := privateField[uint64](raft, name)
		*field = *field * ticks / *timeout
	}
	*timeout = ticks
}
