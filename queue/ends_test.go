package queue_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func removeFor(m *queuetest.Machine, id queue.GroupID, a queue.Address) {
	m.Do(&queue.Expire{Stamp: t0, Group: id, Epoch: 1,
		Entries: []queue.ExpireEntry{{Kind: queue.ExpireRemove, Address: a}}})
}

func ackFor(m *queuetest.Machine, id queue.GroupID, first, last queue.Address) {
	m.Do(&queue.Ack{Stamp: t0, Group: id, Epoch: 1, Ranges: []queue.AddressRange{{First: first, Last: last}}})
}

func deleteGroup(m *queuetest.Machine, id queue.GroupID) {
	m.Do(&queue.Group{Stamp: t0, Op: queue.GroupDelete, ID: id, ExpectedEpoch: 1})
}

func resetToLatest(m *queuetest.Machine, id queue.GroupID) {
	m.Do(&queue.Group{Stamp: t0, Op: queue.GroupReset, ID: id, ExpectedEpoch: 1,
		Start: queue.Start{Kind: queue.StartLatest}})
}

func TestARemovalFreesADedupIDAtOnce(t *testing.T) {
	job := typed("a")[0]
	job.DedupID = []byte("id")
	for _, mode := range []queue.Mode{queue.ModeWork, queue.ModeLog} {
		m := shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: mode})
		first, second := subscribe(t, m, t0, ""), subscribe(t, m, t0, ofType("a"))
		subscribe(t, m, t0, ofType("b")) // Its filter has not been applied yet.
		put(m, t0, job)
		removeFor(m, first, 1)
		require.True(t, put(m, t0, job).Duplicate, "another group still has the message")
		removeFor(m, second, 1)
		require.False(t, put(m, t0, job).Duplicate)
		require.True(t, put(m, t0, job).Duplicate, "the id now belongs to the new message")

		ackFor(m, first, 2, 2)
		removeFor(m, second, 2)
		require.True(t, put(m, t0, job).Duplicate, "a consumer has processed the message")
		m.RequireSame()
	}

	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	put(m, t0, job)
	resetToLatest(m, g)
	require.False(t, put(m, t0, job).Duplicate, "a reset has ended the message")

	m = shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: queue.ModeLog})
	subscribe(t, m, t0, ofType("b"))
	put(m, t0, job)
	settle(t, m, t0)
	require.True(t, put(m, t0, job).Duplicate, "a skip is no removal")
}

func TestAGroupThatMerelyExistedEndsNoProtection(t *testing.T) {
	queue.LowerMaxSifted(t, 10)
	for name, leave := range map[string]func(*queuetest.Machine, queue.GroupID){
		"delete": deleteGroup, "reset": resetToLatest,
	} {
		t.Run(name, func(t *testing.T) {
			m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
			filtered := subscribe(t, m, t0, ofType("a"))
			put(m, t0, typed("bbba")...)
			visitor := subscribe(t, m, t0, "")
			put(m, t0, typed(strings.Repeat("b", 30))...)
			m.Do(&queue.Expire{Stamp: t0, Group: visitor, Epoch: 1,
				Entries: []queue.ExpireEntry{{Kind: queue.ExpireDead, Address: 3, Attempts: 1}}})
			settle(t, m, t0)
			ackFor(m, visitor, 2, 2)
			ackFor(m, filtered, 4, 4)

			leave(m, visitor)
			m.Do(&queue.Retention{Stamp: t0, ReclaimLine: 34}) // A late command of the housekeeper.
			settle(t, m, t0+queue.Day-1)
			kept := unmatchedOf(t, m)
			require.Len(t, kept, 32, "all but the two that were acked")
			require.Equal(t, []queue.Address{1, 3, 5}, kept[:3])
			require.EqualValues(t, 32, m.Meta().Counters.Messages)
			m.RequireSame()

			settle(t, m, t0+queue.Day)
			require.Zero(t, m.Meta().Counters.Messages, "also the dead letter of the group that has left")
			require.EqualValues(t, 32, m.Meta().Unmatched)
		})
	}
}

// The copy is meant for a deleted group and has outlived its original, so no group has ever processed the message.
func TestAGroupWithoutAFilterKeepsAnotherGroupsCopyRecoverable(t *testing.T) {
	const later = t0 + 2*queue.Day
	for _, reset := range []bool{false, true} {
		m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
		owner, other := subscribe(t, m, t0, ofType("x")), subscribe(t, m, t0, "")
		list := typed("p")
		list[0].VisibleAt = later - queue.Hour
		put(m, t0, list...)
		settle(t, m, t0)
		require.Equal(t, code.OK, refilter(m, owner, ofType("p")))
		require.Equal(t, []queue.Address{2}, recoverFor(m, t0, owner))
		deleteGroup(m, other)
		settle(t, m, t0)
		deleteGroup(m, owner)

		next := subscribe(t, m, t0, "")
		if settle(t, m, later); reset {
			m.Do(&queue.Group{Stamp: later, Op: queue.GroupReset, ID: next, ExpectedEpoch: 1})
		} else {
			m.Do(&queue.Group{Stamp: later, Op: queue.GroupDelete, ID: next, ExpectedEpoch: 1})
			next = subscribe(t, m, later, "")
		}
		settle(t, m, later)
		require.Equal(t, []queue.Address{2}, unmatchedOf(t, m), "reset: %v", reset)
		require.Equal(t, []queue.Address{3}, recoverFor(m, later, next))
		require.Equal(t, []queue.Address{3}, waiting(t, m, next))
		m.RequireSame()
	}
}

func TestEachGroupRecoversWhatItHasSkipped(t *testing.T) {
	for _, mode := range []queue.Mode{queue.ModeWork, queue.ModeLog} {
		m := shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: mode})
		a, b := subscribe(t, m, t0, ofType("x")), subscribe(t, m, t0, ofType("x"))
		put(m, t0, typed("pxp")...)
		ackFor(m, b, 2, 2)
		for _, g := range []queue.GroupID{a, b} {
			settle(t, m, t0)
			require.Equal(t, code.OK, refilter(m, g, ofType("p", "x")))
			found, err := m.Search(queue.Search{Unmatched: true, OrSkippedBy: g, Count: true})
			require.NoError(t, err)
			require.EqualValues(t, 2, found.Matched)
			require.Len(t, recoverFor(m, t0, g), 2)
			require.Empty(t, recoverFor(m, t0, g), "a repeat")
		}
		require.Equal(t, []queue.Address{2, 4, 5}, waiting(t, m, a))
		require.Equal(t, []queue.Address{6, 7}, waiting(t, m, b), "and not the message that it has acked")
		m.RequireSame()

		to := shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: mode})
		for _, c := range imports(t, m, 1, 1) {
			require.Equal(t, code.OK, to.Do(c).Code)
		}
		to.Do(&queue.Retention{Stamp: t0, Recover: &queue.Recovery{}})
		found, err := to.Search(queue.Search{Unmatched: true, OrSkippedBy: b, Count: true})
		require.NoError(t, err)
		require.Zero(t, found.Matched, "a backup has the marks")

		m.Do(&queue.Retention{Stamp: t0, PurgeTo: 5})
		_, pairs := statePairs(t, m)
		for _, p := range pairs {
			require.NotContains(t, queue.DescribeKey(p.key), "recovered", "marks go with their messages")
		}
	}
}

func TestACopyNeedsRoom(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{MaxMessages: 3, Overflow: queue.OverflowDropOldest})
	other, g := subscribe(t, m, t0, ""), subscribe(t, m, t0, ofType("x"))
	put(m, t0, typed("pp")...)
	refilter(m, g, "")
	r := m.Do(&queue.Retention{Stamp: t0, Unmatched: &queue.UnmatchedChange{Group: g, Recover: []queue.Address{1, 2}}})
	require.Equal(t, []queue.AckState{queue.AckDone, queue.AckUnknown}, r.Acks)
	require.Equal(t, []queue.Address{1, 2}, waiting(t, m, other))

	ackFor(m, g, 3, 3)
	r = m.Do(&queue.Retention{Stamp: t0, Unmatched: &queue.UnmatchedChange{Group: g, Recover: []queue.Address{2}}})
	require.Equal(t, []queue.AckState{queue.AckDone}, r.Acks, "a finished message takes no room")
	require.Equal(t, []queue.Address{4}, waiting(t, m, g))
	m.RequireSame()
}

func TestTheHistoryOfFiltersIsBounded(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: queue.ModeLog})
	g := subscribe(t, m, t0, ofType("x"))
	for i := range 40 {
		put(m, t0, typed("p")...)
		settle(t, m, t0)
		require.Equal(t, code.OK, refilter(m, g, ofType("x", strings.Repeat("y", i+1))))
	}
	refilter(m, g, "")
	require.Len(t, recoverFor(m, t0, g), 31, "a forgotten filter may have matched")
	m.RequireSame()
}

func TestAnUnmatchedMessageAgesFromItsDueTime(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{KeepUnmatchedMs: 3000})
	subscribe(t, m, t0, ofType("a"))
	list := typed("bbbba")
	list[0].VisibleAt, list[2].VisibleAt, list[4].VisibleAt = t0+20_000, t0+14_000, t0+10_000
	put(m, t0, list...)
	for _, step := range []struct {
		until queue.Stamp
		kept  []queue.Address
	}{{3000, []queue.Address{1, 2, 3, 4}}, {17_000, []queue.Address{1, 3}}, {23_000, []queue.Address{1}}} {
		settle(t, m, t0+step.until-1)
		require.Equal(t, step.kept, unmatchedOf(t, m))
		chores, err := m.Chores(t0+step.until-1, 0)
		require.NoError(t, err)
		require.Equal(t, queue.Chores{Again: t0 + step.until}, chores, "the shard sleeps until then")
		settle(t, m, t0+step.until)
		m.RequireSame()
	}
	require.EqualValues(t, 1, m.Meta().Counters.Messages)
	require.EqualValues(t, 4, m.Meta().Unmatched)
}

func TestADelayedUnmatchedMessageGivesWayToTheBoundOfBytes(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{KeepUnmatchedMs: 3000, KeepUnmatchedBytes: typedCharge})
	subscribe(t, m, t0, ofType("a"))
	late := typed("b")[0]
	late.VisibleAt = t0 + queue.Day
	put(m, t0, late)
	settle(t, m, t0+5000)
	put(m, t0+5000, late)
	settle(t, m, t0+5000)
	require.Equal(t, []queue.Address{2}, unmatchedOf(t, m))
	m.RequireSame()
}

func TestEveryUnprocessedEndIsCounted(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{MaxMessages: 3, Overflow: queue.OverflowDropOldest})
	brief := typed("ab")
	brief[0].ExpiresAt, brief[1].ExpiresAt = t0+1000, t0+1000
	put(m, t0, brief...)
	settle(t, m, t0+1000)
	require.EqualValues(t, 2, m.Meta().LostWithoutGroup)
	require.Equal(t, t0+1000, m.Meta().LostWithoutGroupAt)

	g := subscribe(t, m, t0+1000, ofType("a"))
	brief[0].ExpiresAt, brief[1].ExpiresAt = t0+2000, t0+2000
	put(m, t0+1000, brief...)
	settle(t, m, t0+1000)
	settle(t, m, t0+2000)
	require.EqualValues(t, 1, m.Meta().Unmatched, "an unmatched message has expired")
	for range 5 {
		put(m, t0+3000, typed("a")...)
	}
	info, _ := m.Group(g)
	require.Equal(t, queue.GroupCounters{Assigned: 7, Unfinished: 3, Expired: 3, Dropped: 2, Skipped: 1}, info.Counters)
	require.Equal(t, t0+3000, info.LostAt)

	resetToLatest(m, g)
	require.Equal(t, queue.GroupCounters{Assigned: 3, Purged: 3}, countersOf(m, g))
	m.RequireSame()
}

func TestASkippedMessageIsNeverCountedAsLost(t *testing.T) {
	m := shardAt(t, queue.LevelEnds,
		queue.QueueOptions{Mode: queue.ModeLog, MaxMessages: 2, Overflow: queue.OverflowDropOldest})
	g := subscribe(t, m, t0, ofType("a"))
	put(m, t0, typed("bb")...)
	put(m, t0, typed("ab")...)
	info, _ := m.Group(g)
	require.Equal(t, queue.GroupCounters{Assigned: 4, Unfinished: 2, Skipped: 2}, info.Counters)
	require.Zero(t, info.LostAt)

	resetToLatest(m, g)
	require.Equal(t, queue.GroupCounters{Assigned: 1, Purged: 1}, countersOf(m, g))
	m.RequireSame()
}

// endsModel adds to filterModel that a message stays stored until some group has settled it, whichever groups come and
// go, and that a group can recover each stored message that it has skipped, once.
type endsModel struct {
	filterModel
	ended map[queue.Address]bool               // settled, purged, or replaced by its recovery
	had   map[[2]uint64]map[queue.Address]bool // wanted or recovered, by group and epoch
	owner map[queue.Address]queue.GroupID      // of a copy
	t     *testing.T
}

func (e *endsModel) Settle(t *rapid.T) {
	var before [][]queue.Address
	for _, s := range e.groups {
		before = append(before, slices.Clone(s.wants))
	}
	e.filterModel.Settle(t)
	for i, s := range e.groups {
		for _, a := range before[i] {
			e.ended[a] = e.ended[a] || !slices.Contains(s.wants, a)
		}
	}
}

func (e *endsModel) Housekeep(t *rapid.T) {
	purged := e.m.Meta().Counters.Purged
	e.filterModel.Housekeep(t)
	for a := e.m.Meta().Last / 2; a > 0 && e.m.Meta().Counters.Purged != purged; a-- {
		e.ended[a] = true
	}
}

// Recover recovers one message. Only the group itself gets a copy, whereas all groups judge an unmatched message anew.
func (e *endsModel) Recover(t *rapid.T) {
	s, g := e.any(t)
	if len(e.letters) == 0 {
		t.Skip()
	}
	settle(e.t, e.m, e.now)
	a := queue.Address(rapid.IntRange(1, len(e.letters)).Draw(t, "address"))
	letter, unmatched := e.letters[a-1], slices.Contains(unmatchedOf(t, e.m), a)
	r := e.m.Do(&queue.Retention{Stamp: e.now,
		Unmatched: &queue.UnmatchedChange{Group: s.id, Recover: []queue.Address{a}}})
	matches, had := s.types == "" || strings.IndexByte(s.types, letter) >= 0, e.hadBy(g)
	if r.Acks[0] != queue.AckDone {
		require.False(t, matches && !had[a] && !e.ended[a] && e.owner[a] == 0, "%d is not recovered", a)
		return
	}
	require.True(t, matches && (unmatched || !had[a]), "%d is recovered without need", a)
	e.letters, had[a], e.ended[a] = e.letters+string(letter), true, e.ended[a] || unmatched
	copied := queue.Address(len(e.letters))
	for _, other := range e.groups {
		if unmatched || other == s {
			other.offer(copied, letter)
		}
	}
	if !unmatched {
		e.owner[copied], e.ended[a] = s.id, true
	}
}

func (e *endsModel) hadBy(g queue.GroupInfo) map[queue.Address]bool {
	life := [2]uint64{uint64(g.ID), uint64(g.Epoch)}
	if e.had[life] == nil {
		e.had[life] = map[queue.Address]bool{}
	}
	return e.had[life]
}

func (e *endsModel) Check(t *rapid.T) {
	for _, s := range e.groups { // A new or reset group gets a copy only if the copy is its own.
		g, _ := e.m.Group(s.id)
		s.wants = slices.DeleteFunc(s.wants, func(a queue.Address) bool { return e.owner[a] != 0 && e.owner[a] != s.id })
		for a, owner := range e.owner {
			if _, stored, _ := e.m.Head(a); stored && owner == s.id && !e.hadBy(g)[a] && !slices.Contains(s.wants, a) {
				s.wants = append(s.wants, a)
			}
		}
		slices.Sort(s.wants)
		for _, a := range s.wants {
			e.hadBy(g)[a] = true
		}
	}
	e.filterModel.Check(t)
	for a := range queue.Address(len(e.letters)) {
		_, stored, err := e.m.Head(a + 1)
		require.NoError(t, err)
		require.True(t, stored || e.ended[a+1], "%d is lost", a+1)
	}
}

func TestEndsAgainstAModel(t *testing.T) {
	skipIfShort(t)
	queue.LowerMaxSifted(t, 100)
	rapid.Check(t, func(rt *rapid.T) {
		e := &endsModel{filterModel: filterModel{m: shardAt(t, queue.LevelEnds, queue.QueueOptions{}), now: t0}, t: t,
			ended: map[queue.Address]bool{}, owner: map[queue.Address]queue.GroupID{},
			had: map[[2]uint64]map[queue.Address]bool{}}
		rt.Repeat(rapid.StateMachineActions(e))
		settle(t, e.m, e.now+queue.SetUpMs)
		e.Check(rt)
		settle(t, e.m, e.now+2*queue.Day)
		require.Zero(rt, e.m.Meta().UnmatchedKept.Messages)
		if browsed, _, _ := e.m.Browse(1, 1<<20, 1<<30); len(browsed) < 2000 {
			require.EqualValues(rt, len(browsed), e.m.Meta().Counters.Messages, "nothing else is stored")
		}
		e.m.RequireSame()
	})
}
