package host

import (
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestOnlyAShorterLogIsOutrun(t *testing.T) {
	const ownIndex, ownTerm = 100, 5
	type request struct{ from, term, logTerm, index uint64 }
	vote, preVote := raftpb.RequestVoteResp, raftpb.RequestPreVoteResp
	for name, c := range map[string]struct {
		requests []request
		refusal  raftpb.MessageType
		term     uint64
		want     bool
	}{
		"a shorter log":             {[]request{{2, 6, 5, 99}}, vote, 6, true},
		"an older log":              {[]request{{2, 6, 4, 200}}, vote, 6, true},
		"a pre-vote":                {[]request{{2, 6, 5, 99}}, preVote, 5, true},
		"an equal log":              {[]request{{2, 6, 5, 100}}, vote, 6, false},
		"a vote given away":         {[]request{{3, 6, 5, 100}, {2, 6, 5, 99}}, vote, 6, false},
		"a better candidate":        {[]request{{2, 6, 5, 99}, {3, 6, 5, 100}}, vote, 6, false},
		"a pre-vote of a past term": {[]request{{2, 5, 5, 99}}, preVote, 5, false},
		"a later election":          {[]request{{2, 6, 5, 99}}, vote, 7, false},
	} {
		var b ballot
		for _, r := range c.requests {
			b.asked(&raftpb.Message{From: r.from, Term: r.term, LogTerm: r.logTerm, LogIndex: r.index}, ownIndex,
				ownTerm)
		}
		refusal := &raftpb.Message{Type: c.refusal, To: 2, Term: c.term, Reject: true}
		require.Equal(t, c.want, b.refused(refusal), name)
		require.False(t, b.refused(refusal), "%s: once", name)
	}
}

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
	run, err := spare.engine.running(l.shard)
	require.NoError(t, err)
	eventually(t, "the spare campaigns", func() bool {
		if leader, term := spare.engine.ownLeader(l.shard); leader != 0 && asked.Load() == 0 {
			spare.endings.campaign(lostShard{shard: l.shard, run: run, dead: leader}, term)
		}
		return asked.Load() > 0
	})
	eventually(t, "a longer log leads", func() bool {
		now, nowTerm := spare.engine.ownLeader(l.shard)
		return nowTerm > asked.Load() && now != 0 && now != run.id
	})
}
