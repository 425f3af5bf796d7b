package roster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLinkIsCutOnlyAfterTheHold(t *testing.T) {
	var l links
	at := func(seconds int64, suspects ...Link) []Link {
		l.update(suspects, time.Unix(seconds, 0), 2*time.Second)
		return l.all()
	}
	raft, peer := Link{1, 2, RaftPort}, Link{3, 1, PeerPort}
	require.Empty(t, l.all())
	require.Empty(t, at(1, raft))
	require.Empty(t, at(2, peer))
	require.Empty(t, at(3, raft, peer), "a link that worked in between counts anew")
	require.Equal(t, []Link{peer}, at(4, raft, peer, peer))
	require.False(t, l.raftCut(1, 3), "only the peer port is cut")
	require.Equal(t, []Link{peer, raft}, at(5, raft, peer))
	require.True(t, l.raftCut(1, 2) && l.raftCut(2, 1))
	require.Empty(t, at(6))
}
