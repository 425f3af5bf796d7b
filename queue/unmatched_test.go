package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// typedCharge is what a message of typed counts against KeepUnmatchedBytes.
const typedCharge = 48 + 5

// atKeepLevels runs a test at each format level that keeps unmatched messages.
func atKeepLevels(t *testing.T, test func(t *testing.T, level uint32)) {
	for _, level := range []uint32{queue.LevelKeep, queue.LevelEnds} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { test(t, level) })
	}
}

func unmatchedOf(t require.TestingT, m *queuetest.Machine) (list []queue.Address) {
	for from := queue.Address(1); from != 0; {
		found, err := m.Search(queue.Search{From: from, Unmatched: true, Limit: 1 << 20, MaxBytes: 1 << 30})
		require.NoError(t, err)
		for _, message := range found.Messages {
			require.True(t, message.Unmatched)
			list = append(list, message.Address)
		}
		from = found.Next
	}
	return list
}

// recoverFor returns the new addresses.
func recoverFor(m *queuetest.Machine, at queue.Stamp, id queue.GroupID) (list []queue.Address) {
	for slices.ContainsFunc(m.Groups(), func(g queue.GroupInfo) bool { return g.Unsifted != 0 }) {
		m.Do(&queue.Retention{Stamp: at})
	}
	last := m.Meta().Last
	for first := queue.Address(1); first <= last; {
		c := queue.UnmatchedChange{Group: id}
		for ; first <= last && len(c.Recover) < queue.MaxHousekeeping; first++ {
			c.Recover = append(c.Recover, first)
		}
		for _, state := range m.Do(&queue.Retention{Stamp: at, Unmatched: &c}).Acks {
			if state == queue.AckDone {
				list = append(list, last+queue.Address(len(list))+1)
			}
		}
	}
	return list
}

func TestAnUnmatchedMessageStaysForItsTime(t *testing.T) {
	for option, stays := range map[uint64]queue.Stamp{0: queue.Day, 5000: 5000} {
		m := shardAt(t, queue.LevelKeep, queue.QueueOptions{KeepUnmatchedMs: option})
		g := subscribe(t, m, t0, ofType("a"))
		list := typed("bba")
		list[1].VisibleAt = t0 + 10
		put(m, t0, list...)
		m.Do(&queue.Ack{Stamp: t0, Group: g, Epoch: 1, Ranges: []queue.AddressRange{{First: 3, Last: 3}}})
		settle(t, m, t0+stays-1)
		require.Equal(t, []queue.Address{1, 2}, unmatchedOf(t, m))
		require.EqualValues(t, 2, m.Meta().Counters.Messages, "the acked message goes")
		require.Zero(t, m.Usage().Charged()-64, "a quota counts only the delay")
		chores, err := m.Chores(t0+stays-1, 0)
		require.NoError(t, err)
		require.Equal(t, queue.Chores{Again: t0 + stays}, chores, "the shard sleeps until then")

		settle(t, m, t0+stays)
		require.Zero(t, m.Meta().Counters.Messages)
		require.EqualValues(t, 2, m.Meta().Unmatched)
		m.RequireSame()
	}
}

func TestALaterGroupGetsUnmatchedMessages(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		for _, filter := range []queue.Filter{ofType("b"), ""} {
			m := shardAt(t, level, queue.QueueOptions{})
			subscribe(t, m, t0, ofType("a"))
			put(m, t0, typed("b")...)
			settle(t, m, t0+queue.Hour)
			late := subscribe(t, m, t0+queue.Hour, filter)
			settle(t, m, t0+2*queue.Day)
			require.Equal(t, []queue.Address{1}, waiting(t, m, late))
			require.Zero(t, m.Meta().UnmatchedKept)
			require.Zero(t, m.Meta().Unmatched)
			m.RequireSame()
		}
	})
}

func TestTheBoundOfBytesSparesABacklog(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		m := shardAt(t, level, queue.QueueOptions{KeepUnmatchedBytes: 2 * typedCharge})
		put(m, t0, typed("bbb")...)
		const created = t0 + 2*queue.Day
		subscribe(t, m, created, ofType("a"))
		put(m, created+1, typed("bbbb")...)
		settle(t, m, created+queue.Day-1)
		require.Equal(t, []queue.Address{1, 2, 3, 6, 7}, unmatchedOf(t, m))
		settle(t, m, created+queue.Day)
		require.Equal(t, []queue.Address{6, 7}, unmatchedOf(t, m))
		require.EqualValues(t, 2, m.Meta().Counters.Messages)
		m.RequireSame()
	})
}

func TestTheBoundOfBytesHoldsWithoutAHousekeeper(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		skipIfShort(t)
		m := shardAt(t, level, queue.QueueOptions{KeepUnmatchedBytes: 1 << 20})
		subscribe(t, m, t0, ofType("a"))
		for range 30 {
			require.Equal(t, code.OK, put(m, t0, queue.Message{Body: make([]byte, 1<<20)}).Code)
			require.LessOrEqual(t, m.Meta().Counters.Bytes, uint64(11<<20))
		}
	})
}

func TestUnmatchedMessagesGiveWayToALimit(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		for _, overflow := range []queue.Overflow{queue.OverflowReject, queue.OverflowDropOldest} {
			m := shardAt(t, level, queue.QueueOptions{MaxMessages: 10, Overflow: overflow})
			g := subscribe(t, m, t0, ofType("a"))
			publish := func(letters string) {
				r := m.Do(&queue.Enqueue{Stamp: t0,
					Publishes: []queue.Publish{{Atomic: true, Messages: typed(letters)}}})
				require.Equal(t, code.OK, r.Publishes[0].Code)
			}
			publish("aaaaa")
			publish(strings.Repeat("b", 100) + "aa")
			settle(t, m, t0)
			require.Equal(t, []queue.Address{103, 104, 105}, unmatchedOf(t, m), "the newest that fit")
			publish("aaa")
			for range 20 {
				publish("b")
				require.LessOrEqual(t, m.Meta().Counters.Messages, uint64(11))
			}
			require.Equal(t, []queue.Address{1, 2, 3, 4, 5, 106, 107, 108, 109, 110}, waiting(t, m, g))
			m.RequireSame()
		}
	})
}

func TestSkippedMessagesBecomeUnmatchedOnes(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		m := shardAt(t, level, queue.QueueOptions{MaxMessages: 3, KeepUnmatchedBytes: 1})
		put(m, t0, typed("bbb")...)
		create(t, m, "latest", queue.Start{Kind: queue.StartLatest})
		subscribe(t, m, t0, ofType("a"))
		for range 2 {
			require.Equal(t, code.OK, put(m, t0, typed("a")...).Code)
		}
		settle(t, m, afterSetUp)
		require.Equal(t, []queue.Address{3}, unmatchedOf(t, m))
		m.RequireSame()
	})
}

func TestOnlyStoredMessagesEvict(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		policies := map[queue.Overflow]bool{queue.OverflowReject: false, queue.OverflowDropOldest: true}
		for overflow, whole := range policies {
			m := shardAt(t, level, queue.QueueOptions{MaxMessages: 21, Overflow: overflow})
			subscribe(t, m, t0, ofType("a"))
			put(m, t0, typed(strings.Repeat("b", 21))...)
			for n, want := range map[int]code.Code{22: code.QueueFull, 1: code.OK} {
				p := queue.Publish{Whole: whole, Atomic: true, Messages: typed(strings.Repeat("a", n))}
				require.Equal(t, want, publishTogether(m, t0, p)[0].Code)
			}
			settle(t, m, t0)
			require.Len(t, unmatchedOf(t, m), 20)
			m.RequireSame()
		}
	})
}

func TestNoFilterEndsADeadLetter(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		m := shardAt(t, level, queue.QueueOptions{MaxMessages: 2, KeepUnmatchedBytes: 1})
		subscribe(t, m, t0, ofType("a"))
		letters := typed("bbb")
		for i := range letters {
			letters[i].Seq = queue.Seq(i + 1)
		}
		outbox := queue.Producer{Kind: queue.ProducerOutbox, ID: 1, Sub: 1}
		r := m.Do(&queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Producer: outbox, Messages: letters}}})
		require.Equal(t, code.QueueFull, r.Publishes[0].Messages[2].Code, "the third waits in its own queue")
		put(m, t0, typed("b")...)
		m.Do(&queue.Retention{Stamp: t0, Unmatched: &queue.UnmatchedChange{}})
		settle(t, m, t0+3*queue.Day)
		require.Equal(t, []queue.Address{1, 2}, unmatchedOf(t, m))
		m.Do(&queue.Retention{Stamp: t0, Remove: []queue.Address{1}})
		require.Equal(t, queue.UnmatchedCounts{Letters: 1}, m.Meta().UnmatchedKept)
		m.RequireSame()
	})
}

func TestARecoveredMessageIsWhole(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		m := shardAt(t, level, queue.QueueOptions{DedupMs: queue.Day})
		g, other := subscribe(t, m, t0, ofType("a")), subscribe(t, m, t0, ofType("a"))
		list := typed("bcb")
		list[0].Key, list[0].Body, list[0].DedupID, list[0].Priority = []byte("k"), []byte("body"), []byte("id"), 3
		list[0].VisibleAt, list[0].ExpiresAt, list[2].ExpiresAt = t0+queue.Hour, t0+2*queue.Hour, t0+5000
		put(m, t0, list...)
		want, _, _ := m.Message(1)
		require.Empty(t, recoverFor(m, t0, g))
		refilter(m, g, ofType("b"))
		refilter(m, other, ofType("b"))
		latest := create(t, m, "latest", queue.Start{Kind: queue.StartLatest})

		require.Equal(t, []queue.Address{4, 5}, recoverFor(m, t0+1000, g))
		require.Empty(t, recoverFor(m, t0+1000, g), "a repeat")
		got, _, _ := m.Message(4)
		if m.Meta().FormatLevel >= queue.LevelEnds {
			want.Origin = want.IdempotencyKey("", 0)
		}
		want.Address, want.Stamp = 4, t0+1000
		require.Equal(t, want, got)
		got, _, _ = m.Message(5)
		require.Equal(t, t0+6000, got.ExpiresAt)
		require.Equal(t, []queue.Address{4, 5}, waiting(t, m, g))
		require.Equal(t, []queue.Address{4, 5}, waiting(t, m, other))
		require.Empty(t, waiting(t, m, latest))
		require.Equal(t, []queue.Address{2}, unmatchedOf(t, m))
		require.True(t, put(m, t0+1000, list[0]).Duplicate)
		require.Equal(t, code.UnknownGroup,
			m.Do(&queue.Retention{Stamp: t0, Unmatched: &queue.UnmatchedChange{Group: 9}}).Code)
		m.RequireSame()
	})
}

func TestAPublishGetsThroughOnceItsFilterIsRight(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		m := shardAt(t, level, queue.QueueOptions{})
		g, message := subscribe(t, m, t0, ofType("a")), typed("b")[0]
		message.DedupID = []byte("id")
		put(m, t0, message)
		require.True(t, put(m, t0, message).Duplicate)
		refilter(m, g, ofType("b"))
		require.False(t, put(m, t0, message).Duplicate)
		require.True(t, put(m, t0, message).Duplicate)
		require.Equal(t, []queue.Address{2}, waiting(t, m, g))
		m.RequireSame()
	})
}

func TestUnmatchedMessagesOutlastARestore(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{})
	subscribe(t, m, t0, ofType("a"))
	put(m, t0, typed("ab")...)
	to, newer := shardAt(t, queue.LevelKeep, queue.QueueOptions{}), 0
	for _, c := range imports(t, m, 1, 1) {
		if require.Equal(t, code.OK, to.Do(c).Code); c.Import.Level() == queue.LevelKeep {
			newer++
		}
	}
	require.NotZero(t, newer)
	to.Do(&queue.Retention{Stamp: t0 + 2*queue.Day, Recover: &queue.Recovery{}})
	settle(t, to, t0+3*queue.Day-1)
	require.Equal(t, []queue.Address{2}, unmatchedOf(t, to))
	to.RequireSame()
}

func TestKeepingNeedsItsLevel(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	options := m.Meta().Options
	options.KeepUnmatchedMs = 1
	require.Equal(t, code.InvalidArgument, m.Do(&queue.Retention{Stamp: t0, Options: &options}).Code)
	require.Equal(t, code.InvalidArgument, m.Do(&queue.Retention{Stamp: t0, Unmatched: &queue.UnmatchedChange{}}).Code)
	subscribe(t, m, t0, ofType("a"))
	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelKeep, Binding: true})
	put(m, t0, typed("b")...)
	settle(t, m, afterSetUp)
	require.Equal(t, []queue.Address{1}, unmatchedOf(t, m))
	m.RequireSame()
}

func TestAResetReplaysNoLetterOfAnotherGroup(t *testing.T) {
	atKeepLevels(t, func(t *testing.T, level uint32) {
		for mode, later := range map[queue.Mode][]queue.Address{queue.ModeLog: {1}, queue.ModeWork: {1, 2}} {
			m := shardAt(t, level, queue.QueueOptions{Mode: mode})
			origin := subscribe(t, m, t0, ofType("b"))
			want := map[queue.GroupID][]queue.Address{origin: {2}, subscribe(t, m, t0, ""): {1},
				subscribe(t, m, t0, ofType("a")): {1}}
			put(m, t0, typed("a")...)
			returnTo(m, t0, origin, typed("a")...)
			for id := range want {
				m.Do(&queue.Group{Stamp: t0, Op: queue.GroupReset, ID: id, ExpectedEpoch: 1})
			}
			want[subscribe(t, m, t0, "")] = later
			for range 2 { // as a home sees it, and after the sift
				for id, list := range want {
					require.Equal(t, list, waiting(t, m, id), "group %d", id)
				}
				settle(t, m, t0)
			}
			m.RequireSame()
		}
	})
}

// keepModel adds to filterModel that a message which no group has matched is kept until a group takes it.
type keepModel struct {
	filterModel
	seen queue.Address
	kept []queue.Address
}

func (k *keepModel) Recover(t *rapid.T) {
	s, _ := k.any(t)
	k.kept = slices.DeleteFunc(k.kept, func(a queue.Address) bool {
		return s.types == "" || strings.IndexByte(s.types, k.letters[a-1]) >= 0
	})
	for _, a := range recoverFor(k.m, k.now, s.id) {
		m, _, err := k.m.Message(a)
		require.NoError(t, err)
		k.letters += string(m.Headers[0].Value)
		for _, other := range k.groups {
			other.offer(a, k.letters[a-1])
		}
	}
	for _, a := range unmatchedOf(t, k.m) {
		require.True(t, s.types != "" && strings.IndexByte(s.types, k.letters[a-1]) < 0, "%d is left behind", a)
	}
}

func (k *keepModel) Housekeep(t *rapid.T) {
	purged := k.m.Meta().Counters.Purged
	if k.filterModel.Housekeep(t); k.m.Meta().Counters.Purged != purged {
		k.kept = slices.DeleteFunc(k.kept, func(a queue.Address) bool { return a <= k.seen/2 })
	}
}

func (k *keepModel) Check(t *rapid.T) {
	k.filterModel.Check(t)
	for ; k.seen < k.m.Meta().Last; k.seen++ {
		k.kept = append(k.kept, k.seen+1)
	}
	k.kept = slices.DeleteFunc(k.kept, func(a queue.Address) bool {
		return slices.ContainsFunc(k.groups, func(s *subscriber) bool { return slices.Contains(s.wants, a) })
	})
	for _, a := range k.kept {
		_, stored, err := k.m.Head(a)
		require.NoError(t, err)
		require.True(t, stored, "%d is lost", a)
	}
}

func TestUnmatchedMessagesAgainstAModel(t *testing.T) {
	skipIfShort(t)
	queue.LowerMaxSifted(t, 100)
	rapid.Check(t, func(rt *rapid.T) {
		k := &keepModel{filterModel: filterModel{m: shardAt(t, queue.LevelKeep, queue.QueueOptions{}), now: t0}}
		rt.Repeat(rapid.StateMachineActions(k))
		settle(t, k.m, k.now+queue.SetUpMs)
		k.Check(rt)
		settle(t, k.m, k.now+queue.Day)
		k.filterModel.Check(rt)
		if browsed, _, _ := k.m.Browse(1, 1<<20, 1<<30); len(browsed) < 2000 {
			require.EqualValues(rt, len(browsed), k.m.Meta().Counters.Messages, "nothing else is stored")
		}
		require.Zero(rt, k.m.Meta().UnmatchedKept.Messages)
		k.m.RequireSame()
	})
}
