package host

import (
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// No timeout and no turn begins an election here: only the shorter log's campaign does.
func TestLongerLogCampaignsAtOnce(t *testing.T) { fleettest.Run(t, testLongerLogCampaignsAtOnce) }

func testLongerLogCampaignsAtOnce(t *testing.T) {
	f := newTestFleet(t, 3, 0)
	var behind, asked atomic.Uint64 // the spare's host, and the term of its first campaign
	f.tune = func(c *Config) {
		c.Faults = tap{message: func(from, to uint64, m *raftpb.Message) {
			switch spare := behind.Load(); {
			case m.Type == raftpb.Replicate && to == spare && asked.Load() == 0:
				m.To += 100 // The receiver drops it.
			case m.Type == raftpb.RequestVote && from == spare:
				asked.CompareAndSwap(0, m.Term)
			case m.Type == raftpb.RequestPreVote && asked.Load() > 0:
				m.To += 100
			}
		}}
	}
	l := startLagging(f, 3)
	behind.Store(l.follower)
	l.publish(3, 1)
	spare := f.hosts[l.follower]
	run, err := spare.engine.FullReplica(l.shard)
	require.NoError(t, err)
	eventually(t, "the spare campaigns", func() bool {
		if leader, term := spare.engine.OwnLeader(l.shard); leader != 0 && asked.Load() == 0 {
			spare.engine.Inject(raftpb.Message{
				Type: raftpb.TimeoutNow, ShardID: l.shard, To: uint64(run.ID), From: uint64(leader), Term: term,
			})
		}
		return asked.Load() > 0
	})
	eventually(t, "a longer log leads", func() bool {
		now, nowTerm := spare.engine.OwnLeader(l.shard)
		return nowTerm > asked.Load() && now != 0 && now != run.ID
	})
}
