package flow

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// exchange passes the engine's next message on, and returns what the follower gets now.
func (w *world) exchange(offers ...raftpb.Message) []raftpb.Message {
	w.offer(offers...)
	w.send()
	got := w.wire
	for _, m := range got {
		w.deliver(m)
	}
	for _, a := range w.answers {
		w.s.Received(&a)
	}
	w.wire, w.answers = nil, nil
	return got
}

// commitOne replicates one entry, and returns the messages that its commit causes at once.
func (w *world) commitOne() []raftpb.Message {
	w.append(testTerm, 1)
	got := w.exchange(w.replicate())
	require.Len(w, got, 1)
	require.Equal(w, w.commit, got[0].Commit, "entries carry the commit")
	w.commit = w.last()
	return w.exchange(w.replicate())
}

func TestNoticesLingerWhileEntriesFollow(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, 0)
		w.exchange(w.replicate())
		require.Len(t, w.commitOne(), 1, "no entries are expected yet")
		require.Empty(t, w.commitOne())
		require.Empty(t, w.commitOne())

		<-time.After(noticeLinger)
		synctest.Wait()
		late := w.exchange()
		require.Len(t, late, 1, "the last notice comes by the timer")
		require.Equal(t, w.commit, late[0].Commit)
		require.Len(t, w.commitOne(), 1, "the last notice waited in vain")

		require.Empty(t, w.commitOne())
		read := answer(raftpb.ReadIndex)
		require.True(t, w.s.Received(&read))
		require.Len(t, w.exchange(), 1, "a follower that reads waits for the commit")
		require.Len(t, w.commitOne(), 1)

		<-time.After(waitingFor)
		require.Len(t, w.commitOne(), 1)
		require.Empty(t, w.commitOne(), "the follower has stopped reading")
	})
}

func TestNoticeOfNewMembersDoesNotLinger(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, 0)
		w.exchange(w.replicate())
		w.commitOne()
		require.Empty(t, w.commitOne())
		w.append(testTerm, 1)
		w.log[w.last()].Type = raftpb.ConfigChangeEntry
		w.exchange(w.replicate())
		w.commit = w.last()
		require.Len(t, w.exchange(w.replicate()), 1)
	})
}
