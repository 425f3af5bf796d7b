package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func wholeLetters(letters ...queue.Message) queue.Publish {
	return queue.Publish{Whole: true, Atomic: true, Messages: letters}
}

func publishTogether(m *queuetest.Machine, at queue.Stamp, all ...queue.Publish) []queue.PublishResult {
	return m.Do(&queue.Enqueue{Stamp: at, Publishes: all}).Publishes
}

func TestWholeLettersDropNothing(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{MaxMessages: 100, Overflow: queue.OverflowDropOldest})
	subscribe(t, m, t0, "")
	some := func(n int) []queue.Message { return make([]queue.Message, n) }
	put(m, t0, some(50)...)
	require.Equal(t, code.QueueFull, publishTogether(m, t0, wholeLetters(some(42)...))[0].Code, "9 stay free")
	require.Equal(t, code.OK, publishTogether(m, t0, wholeLetters(some(40)...))[0].Code)
	both := publishTogether(m, t0, wholeLetters(some(1)...), queue.Publish{Atomic: true, Messages: some(10)})
	require.Equal(t, []code.Code{code.QueueFull, code.OK}, []code.Code{both[0].Code, both[1].Code})
	require.Zero(t, m.Meta().Counters.Dropped)
	publishTogether(m, t0, wholeLetters(some(5)...), queue.Publish{Messages: some(2)})
	require.EqualValues(t, 2, m.Meta().Counters.Dropped, "for the producer alone")
	m.RequireSame()
}

func TestWholeLettersKeepTheirTimes(t *testing.T) {
	letters := wholeLetters(queue.Message{}, queue.Message{ExpiresAt: queue.EndlessLife},
		queue.Message{VisibleAt: t0 + queue.Day, ExpiresAt: 7}, queue.Message{VisibleAt: t0 - 1, ExpiresAt: 7})
	older := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	require.Equal(t, code.InvalidArgument,
		older.Do(&queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{letters}}).Code)

	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{TTLMs: 3000, MaxDelayMs: 1000})
	require.Equal(t, code.OK, publishTogether(m, t0, letters)[0].Code)
	for i, want := range [][2]queue.Stamp{{0, t0 + 3000}, {0, 0}, {t0 + queue.Day, t0 + queue.Day + 7}, {0, t0 + 7}} {
		s, _, err := m.Message(queue.Address(i + 1))
		require.NoError(t, err)
		require.Equal(t, want, [2]queue.Stamp{s.VisibleAt, s.ExpiresAt}, i)
	}
	m.RequireSame()
}

func TestRequeueGivesALetterANewAddress(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{MaxMessages: 4})
	g, _ := m.Group(subscribe(t, m, t0, ""))
	other, _ := m.Group(subscribe(t, m, t0, ""))
	letter := typed("a")[0]
	letter.Key, letter.Body, letter.Priority = []byte("k"), []byte("b"), 3
	letter.VisibleAt, letter.ExpiresAt = t0+queue.Day, t0+2*queue.Day
	put(m, t0, letter, letter, letter, letter)
	expire := func(e queue.ExpireEntry) {
		r := m.Do(&queue.Expire{Stamp: t0, Group: g.ID, Epoch: g.Epoch, Entries: []queue.ExpireEntry{e}})
		require.True(t, r.Expires[0].Applied)
	}
	for a := range queue.Address(4) {
		expire(queue.ExpireEntry{Kind: queue.ExpireDead, Address: a + 1, Attempts: 1})
	}
	expire(queue.ExpireEntry{Kind: queue.ExpireExport, Address: 3, Change: 1, ExportState: queue.ExportExporting,
		Target: 9})
	requeue := func(addresses ...queue.Seq) (codes []code.Code) {
		p := queue.Publish{Whole: true, Requeue: true, Only: g.Name}
		for _, a := range addresses {
			p.Messages = append(p.Messages, queue.Message{Seq: a})
		}
		for _, r := range publishTogether(m, t0, p)[0].Messages {
			codes = append(codes, r.Code)
		}
		m.RequireSame()
		return codes
	}
	want, _, err := m.Message(1)
	require.NoError(t, err)
	require.Equal(t, []code.Code{code.QueueFull}, requeue(1), "the other group needs the old message")
	m.Do(&queue.Ack{Stamp: t0, Group: other.ID, Epoch: other.Epoch, Ranges: []queue.AddressRange{{First: 1, Last: 4}}})
	require.Equal(t, []code.Code{code.OK, code.OK, code.Skipped, code.Skipped}, requeue(1, 2, 3, 4))
	require.Equal(t, []code.Code{code.Skipped}, requeue(1), "a repeat")

	got, _, err := m.Message(5)
	require.NoError(t, err)
	want.Address = 5
	require.Equal(t, want, got)
	require.Equal(t, []uint64{4, 2, 2, 0}, []uint64{m.Meta().Counters.Messages, countersOf(m, g.ID).Dead,
		countersOf(m, g.ID).Unfinished, countersOf(m, other.ID).Unfinished})
}

func TestNoFilterEndsALetterOfAMoveTask(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{})
	subscribe(t, m, t0, ofType("a"))
	publishTogether(m, afterSetUp, wholeLetters(typed("bb")...))
	settle(t, m, afterSetUp)
	require.Equal(t, queue.UnmatchedCounts{Letters: 2}, m.Meta().UnmatchedKept)
	m.RequireSame()
}
