package flow

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

func TestBacklog(t *testing.T) {
	var b Backlog
	admit := func(index, applied, committed uint64) bool {
		m := raftpb.Message{Term: 1, LogIndex: index - 1, Entries: []raftpb.Entry{{Index: index, Cmd: bodies}}}
		return b.Admit(&m, applied, func() uint64 { return committed })
	}
	for range 100 {
		require.True(t, admit(1, 0, 1), "an entry that is sent again counts once")
	}
	for index := uint64(2); index <= 50; index++ {
		require.True(t, admit(index, 0, 31), "uncommitted entries do not count")
	}
	require.False(t, admit(51, 0, 32))
	require.False(t, admit(51, 18, 50))
	require.True(t, admit(51, 19, 50))
}
