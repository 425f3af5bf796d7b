package election

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue"
)

// TestHastenPlan: the replicas of a shard begin their elections one after the other, who goes first differs from shard to shard, and many shards
// do not begin at once.
func TestHastenPlan(t *testing.T) {
	random := func() float64 { return 0.99 }
	firsts := map[int]int{}
	for shard := range uint64(10) {
		var plans [2][]attempt
		for own := range plans {
			s := candidate{shard: shard, run: &engine.Replica{ID: queue.ReplicaID(own + 2)}, oldLeader: 1}
			require.True(t, s.setRank(hosttest.ThreeFull(), map[uint64]bool{2: true, 3: true}))
			require.Equal(t, 2, s.ranks)
			plans[own] = planElections([]candidate{s}, random)
			require.Len(t, plans[own], electionRounds)
		}
		first := 0
		if plans[1][0].at < plans[0][0].at {
			first = 1
		}
		firsts[first]++
		require.Equal(t, firstAttempt, plans[first][0].at)
		require.Greater(t, plans[1-first][0].at-plans[first][0].at, attemptGap/2)
		require.Greater(t, plans[first][1].at-plans[1-first][0].at, attemptGap/4)
	}
	require.Equal(t, map[int]int{0: 5, 1: 5}, firsts)

	var many []candidate
	for range 3 * electionsAtOnce {
		many = append(many, candidate{ranks: 1})
	}
	plan := planElections(many, random)
	require.Equal(t, firstAttempt, plan[electionsAtOnce-1].at)
	require.Equal(t, 3*firstAttempt, plan[3*electionsAtOnce-1].at)
}

// TestHastenNeedsQuorum: a host begins no election that it cannot win, nor where the others still hear the leader.
func TestHastenNeedsQuorum(t *testing.T) {
	place := func(self uint64, p catalog.Placement, agree ...uint64) bool {
		m := map[uint64]bool{}
		for _, id := range agree {
			m[id] = true
		}
		s := candidate{shard: 2, run: &engine.Replica{ID: queue.ReplicaID(self)}, oldLeader: 1}
		return s.setRank(p, m)
	}
	require.True(t, place(2, hosttest.ThreeFull(), 2, 3))
	require.False(t, place(2, hosttest.ThreeFull(), 2), "the third host hears the leader, or cannot be asked")
	require.False(t, place(2, hosttest.ThreeFull(), 1, 2), "the leader itself does not count")
	require.False(t, place(4, hosttest.ThreeFull(), 2, 3, 4), "no replica of the shard")

	withWitness := hosttest.ThreeFull()
	withWitness.Replicas[2].Birth, withWitness.Replicas[2].Member = catalog.BirthWitness, true
	require.True(t, place(2, withWitness, 2, 3), "a witness counts for the quorum")
	require.False(t, place(2, withWitness, 2))
	require.False(t, place(3, withWitness, 2, 3), "and never leads")

	joining := hosttest.ThreeFull()
	joining.Replicas[2].Birth = catalog.BirthNonVoting
	require.False(t, place(2, joining, 2, 3), "who has no vote does not")
}

// TestRefusesConnections: only a refusal of the operating system is one.
func TestRefusesConnections(t *testing.T) {
	ctx := t.Context()
	address := freeport.For(t)
	require.True(t, refusesConnections(ctx, address))
	l, err := network.Listen(address)
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	require.False(t, refusesConnections(ctx, address))
	over, cancel := context.WithCancel(ctx)
	cancel()
	require.False(t, refusesConnections(over, freeport.For(t)), "nobody was asked")
}

// agreeing are hosts that have all lost each other.
type agreeing struct{ Connections }

func (agreeing) Answers(uint64) bool { return true }

func (agreeing) AskLost(context.Context, uint64, uint64) bool { return true }

// TestManyAreAsked: the hosts of a fleet are asked side by side, and whoever does not agree yet is; under the race detector.
func TestManyAreAsked(t *testing.T) {
	const hosts = 64
	var listed []catalog.Host
	for id := uint64(1); id <= hosts; id++ {
		listed = append(listed, catalog.Host{ID: id})
	}
	p := hosttest.NewParts(t, listed...)
	e := NewCrashDetector(p.Env, Options{Roster: p.Roster})
	e.conns = agreeing{}
	agree := map[uint64]bool{1: true}
	for range 2 {
		e.ask(t.Context(), 2, agree)
		require.Len(t, agree, hosts-1, "all but the lost one")
	}
}
