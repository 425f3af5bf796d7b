package flow

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func at(index uint64) func() uint64 { return func() uint64 { return index } }

func oneEntry(index uint64, cmd []byte) *raftpb.Message {
	return &raftpb.Message{Term: 1, LogIndex: index - 1, Entries: []raftpb.Entry{{Index: index, Cmd: cmd}}}
}

func TestBacklog(t *testing.T) {
	var b Backlog
	p := NewBacklogPool(1 << 30)
	admit := func(index, applied, committed uint64) bool {
		return p.Admit(&b, oneEntry(index, bodies), at(applied), at(committed))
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

func TestFollowersShareOnePool(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, followers := NewBacklogPool(8<<20), make([]Backlog, 9)
		admit := func(follower int, index uint64, cmd []byte) bool {
			return p.Admit(&followers[follower], oneEntry(index, cmd), at(0), at(100))
		}
		for index := range uint64(4) {
			require.True(t, admit(0, index+1, bodies))
		}
		require.False(t, admit(0, 5, bodies), "a follower that does not apply gets half of the pool")
		for follower := 1; follower <= 4; follower++ {
			require.True(t, admit(follower, 1, bodies))
		}
		began := time.Now()
		require.True(t, admit(5, 1, []byte("small")))
		require.Zero(t, time.Since(began), "a quiet partition waits for nobody")

		admitted := make(chan bool)
		go func() { admitted <- admit(6, 1, bodies) }()
		synctest.Wait()
		p.Applied(&followers[1], 1)
		require.True(t, <-admitted)
		require.Zero(t, time.Since(began))

		require.True(t, admit(7, 1, bodies), "a follower with nothing to apply may need the entry for a commit")
		require.Equal(t, roomWait, time.Since(began))

		time.Sleep(stuckAfter)
		began = time.Now()
		require.False(t, admit(0, 5, bodies))
		require.Zero(t, time.Since(began), "a stuck follower does not hold up the connection")

		p.BeginTerm(&followers[0], 2)
		for i := 1; i < len(followers); i++ {
			p.Close(&followers[i])
		}
		require.True(t, admit(8, 1, bodies))
		require.Zero(t, p.Used())
	})
}
