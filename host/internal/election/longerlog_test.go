package election

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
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
		var b voteRequests
		for _, r := range c.requests {
			b.received(&raftpb.Message{From: r.from, Term: r.term, LogTerm: r.logTerm, LogIndex: r.index}, ownIndex,
				ownTerm)
		}
		refusal := &raftpb.Message{Type: c.refusal, To: 2, Term: c.term, Reject: true}
		require.Equal(t, c.want, b.refused(refusal), name)
		require.False(t, b.refused(refusal), "%s: once", name)
	}
}
