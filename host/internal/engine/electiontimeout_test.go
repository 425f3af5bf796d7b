package engine

import (
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestCurrentElectionTicks(t *testing.T) {
	for _, c := range []struct {
		tick              time.Duration
		usual, overloaded uint64
	}{
		{100 * time.Millisecond, 5, 20},
		{100 * time.Millisecond, 10, 20},
		{400 * time.Millisecond, 5, 5},
		{time.Second, 10, 10},
		{5 * time.Millisecond, 5, 20},
	} {
		e := &Engine{Env: env.New(env.Options{RTT: c.tick, ElectionTicks: c.usual})}
		require.Equal(t, c.usual, e.CurrentElectionTicks())
		e.overloaded.Store(true)
		require.Equal(t, c.overloaded, e.CurrentElectionTicks(), "%d ticks of %v", c.usual, c.tick)
	}
}

// raftTicks returns one of the counters of ticks in a replica's Raft state.
func raftTicks(e *Engine, run *Replica, name string) uint64 {
	raft, unlock := lockRaft(e.nodeHost, run.Shard)
	defer unlock()
	return raft.FieldByName(name).Uint()
}

func awaitElectionTicks(t *testing.T, e *Engine, run *Replica, ticks uint64) {
	fleettest.Await(t, func() bool { return raftTicks(e, run, "electionTimeout") == ticks }, "the timeout changes")
	require.GreaterOrEqual(t, raftTicks(e, run, "randomizedElectionTimeout"), ticks)
	require.Less(t, raftTicks(e, run, "randomizedElectionTimeout"), 2*ticks)
}

func TestOverloadChangesTheElectionTimeout(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		e := openLoneEngine(t)
		running := startLoneReplica(t, e, 2)
		e.SetOverloaded(true)
		awaitElectionTicks(t, e, running, 20)
		started := startLoneReplica(t, e, 3)
		awaitElectionTicks(t, e, started, 20)
		e.SetOverloaded(false)
		awaitElectionTicks(t, e, running, 5)
		awaitElectionTicks(t, e, started, 5)
	})
}

func TestLeaderSurvivesTheEndOfAnOverload(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		e := openLoneEngine(t)
		e.SetOverloaded(true)
		run := e.NewReplica(2, 1, false)
		cfg := config.Config{
			ShardID: 2, ReplicaID: 1, ElectionRTT: 5, HeartbeatRTT: 1, CheckQuorum: true, WaitReady: true,
		}
		require.NoError(t, e.Start(run, func(nh *dragonboat.NodeHost) error {
			return nh.StartReplica(map[uint64]string{1: Target(1)}, false, newCounter, cfg)
		}))
		fleettest.Await(t, func() bool { leader, _ := e.OwnLeader(run.Shard); return leader != 0 }, "an election ends")
		_, term := e.OwnLeader(run.Shard)
		fleettest.Await(t, func() bool { return raftTicks(e, run, "electionTick") == 10 }, "the short timeout passes")

		e.overloaded.Store(false)
		e.updateElectionTimeout(run)
		e.Inject(raftpb.Message{Type: raftpb.RequestVote, ShardID: run.Shard, To: 1, From: 2, Term: term + 1})
		require.NoError(t, e.ReadIndex(t.Context(), run.Shard))
		leader, now := e.OwnLeader(run.Shard)
		require.Equal(t, run.ID, leader)
		require.Equal(t, term, now)
	})
}
