package queue_test

import (
	"bytes"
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

// afterSetUp is a time at which a queue whose first group was made at t0 keeps nothing for further groups.
const afterSetUp = t0 + queue.SetUpMs

func ofType(types ...string) queue.Filter {
	if len(types) == 0 {
		return ""
	}
	return queue.FilterClauses{{{Header: "type", Values: types}}}.Encode()
}

// typed makes a message of each letter's type.
func typed(letters string) (list []queue.Message) {
	for _, letter := range []byte(letters) {
		list = append(list, queue.Message{Headers: []queue.Header{{Name: "type", Value: []byte{letter}}}})
	}
	return list
}

func subscribe(t *testing.T, m *queuetest.Machine, at queue.Stamp, f queue.Filter) queue.GroupID {
	t.Helper()
	c := config("")
	c.Filter = f
	r := m.Do(&queue.Group{Stamp: at, Op: queue.GroupCreate, Name: fmt.Sprint("g", len(m.Log)), Config: c,
		OperationID: uint64(len(m.Log)) + 1, FirstHome: 1})
	require.Equal(t, code.OK, r.Code)
	return r.Group
}

func refilter(m *queuetest.Machine, id queue.GroupID, f queue.Filter) code.Code {
	g, _ := m.Group(id)
	g.Config.Filter = f
	return m.Do(&queue.Group{Stamp: m.Meta().Clock, Op: queue.GroupConfigure, ID: id, ExpectedVersion: g.ConfigVersion,
		Config: g.Config}).Code
}

func countersOf(m *queuetest.Machine, id queue.GroupID) queue.GroupCounters {
	g, _ := m.Group(id)
	return g.Counters
}

func TestWhatAFilterMatches(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	message := func(key string, pairs ...string) (out queue.Message) {
		for pair := range slices.Chunk(pairs, 2) {
			out.Headers = append(out.Headers, queue.Header{Name: pair[0], Value: []byte(pair[1])})
		}
		out.Key = []byte(key)
		return out
	}
	put(m, t0, message("k1", "type", "order.paid", "region", "eu"), message("", "type", "order"),
		message("k2", "type", "refund", "type", "order.new"), message(""), message("", "Type", "order", "region", ""))
	order := queue.FilterTerm{Header: "type", Prefixes: []string{"order."}}
	for name, c := range map[string]struct {
		clauses queue.FilterClauses
		want    []queue.Address
	}{
		"exact":      {queue.FilterClauses{{{Header: "type", Values: []string{"order"}}}}, []queue.Address{2}},
		"any header": {queue.FilterClauses{{order}}, []queue.Address{1, 3}},
		"all terms": {queue.FilterClauses{{order, {Header: "region", Values: []string{"us", "eu"}}}},
			[]queue.Address{1}},
		"any clause": {queue.FilterClauses{{order}, {{Header: "region", Values: []string{""}}}},
			[]queue.Address{1, 3, 5}},
		"negation": {queue.FilterClauses{{{Header: "type", Not: true, Values: []string{"refund"}}}},
			[]queue.Address{1, 2, 4, 5}},
		"has no header": {queue.FilterClauses{{{Header: "type", Not: true, Prefixes: []string{""}}}},
			[]queue.Address{4, 5}},
		"key":       {queue.FilterClauses{{{Values: []string{"k2"}}}}, []queue.Address{3}},
		"has a key": {queue.FilterClauses{{{Prefixes: []string{""}}}}, []queue.Address{1, 3}},
	} {
		require.Equal(t, c.want, waiting(t, m, subscribe(t, m, t0, c.clauses.Encode())), name)
		found, err := m.Search(queue.Search{Filter: c.clauses.Encode(), Limit: 1, MaxBytes: 100, Count: true})
		require.NoError(t, err)
		require.Equal(t, c.want[0], found.Messages[0].Address, name)
		require.Equal(t, []uint64{5, uint64(len(c.want)), 1},
			[]uint64{found.Seen, found.Matched, uint64(len(found.Messages))})
	}
}

func TestFiltersNeedTheirLevelAndSurviveAnImport(t *testing.T) {
	m := shardAt(t, queue.LevelDispatch, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	require.Equal(t, code.InvalidArgument, refilter(m, g, ofType("a")))
	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
	require.Equal(t, code.OK, refilter(m, g, ofType("a")))
	put(m, t0, typed("ab")...)
	require.Equal(t, code.OK, refilter(m, g, ""))
	put(m, t0, typed("ab")...)

	to, newer := queuetest.New(t), 0
	for _, c := range imports(t, m, 1, 1) {
		if c.Import.Level() == queue.LevelLimits {
			newer++
			to.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
		}
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	require.Equal(t, 2, newer, "the group with its former filter, and the meta record")
	to.Do(&queue.Retention{Stamp: t0, Recover: &queue.Recovery{}})
	settle(t, to, t0)
	require.Equal(t, []queue.Address{1, 3, 4}, waiting(t, to, g))
	require.EqualValues(t, 1, countersOf(to, g).Skipped)
	to.RequireSame()
}

func TestTheAddressChoosesTheFilter(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{Mode: queue.ModeLog})
	g := subscribe(t, m, t0, ofType("a"))
	put(m, t0, typed("ab")...)
	require.Equal(t, code.OK, refilter(m, g, ofType("b")))
	put(m, t0, typed("ab")...)
	require.Equal(t, []queue.Address{1, 4}, waiting(t, m, g), "what a home sees")
	require.Equal(t, code.Backpressure, refilter(m, g, ofType("c")))
	require.Equal(t, code.OK, refilter(m, g, ofType("b")), "the other options can change")

	settle(t, m, afterSetUp)
	require.Equal(t, []queue.Address{1, 4}, waiting(t, m, g), "what apply has kept")
	require.Equal(t, queue.GroupCounters{Assigned: 4, Unfinished: 2, Skipped: 2}, countersOf(m, g))
	for a, want := range []bool{1: false, 2: false, 3: true, 4: false} {
		filtered, err := m.Filtered(g, queue.Address(a))
		require.NoError(t, err)
		require.Equal(t, want, filtered, "%d: the former filter is forgotten", a)
	}
	require.Zero(t, m.Meta().Unmatched, "a log keeps its messages")

	m.Do(&queue.Group{Stamp: afterSetUp, Op: queue.GroupReset, ID: g, ExpectedEpoch: 1})
	require.Equal(t, []queue.Address{2, 4}, waiting(t, m, g), "a reset judges all by the present filter")
	require.Equal(t, code.OK, refilter(m, g, ""))
	settle(t, m, afterSetUp)
	require.Equal(t, []queue.Address{2, 4}, waiting(t, m, g))
	m.RequireSame()
}

func TestAGroupWithoutAConsumerHoldsOnlyWhatItWants(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	a, b := subscribe(t, m, t0, ofType("a")), subscribe(t, m, t0, ofType("b"))
	later := typed("abc")
	for i := range later {
		later[i].VisibleAt = afterSetUp + queue.Day
	}
	put(m, afterSetUp, append(typed("abcc"), later...)...)
	settle(t, m, afterSetUp)
	require.Equal(t, []queue.Address{1, 5}, waiting(t, m, a))
	require.EqualValues(t, 4, m.Meta().Counters.Messages)
	require.EqualValues(t, 3, m.Meta().Unmatched, "a delayed message is judged at once")
	require.Equal(t, afterSetUp, m.Meta().UnmatchedAt)
	count, err := m.Count(b, afterSetUp, &queue.HomeView{LookAhead: 10})
	require.NoError(t, err)
	require.Equal(t, queue.Account{Ready: 1, Delayed: 1}, count.Account)
	m.RequireSame()
}

func TestUnwantedMessagesTakeNoRoom(t *testing.T) {
	for _, overflow := range []queue.Overflow{queue.OverflowReject, queue.OverflowDropOldest} {
		m := shardAt(t, queue.LevelLimits, queue.QueueOptions{MaxMessages: 10, Overflow: overflow})
		g := subscribe(t, m, t0, ofType("a"))
		put(m, afterSetUp, typed("aaaaa")...)
		for range 100 { // No housekeeper comes.
			require.Equal(t, code.OK, put(m, afterSetUp, typed("b")...).Code)
		}
		require.Equal(t, []queue.Address{1, 2, 3, 4, 5}, waiting(t, m, g))
		m.RequireSame()
	}
}

func TestBacklogWaitsForTheSecondFilter(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	put(m, t0, typed("abc")...)
	a := subscribe(t, m, t0, ofType("a"))
	put(m, t0+queue.KeepsNewMs-1, typed("b")...)
	put(m, t0+queue.KeepsNewMs, typed("b")...)
	settle(t, m, afterSetUp-1)
	require.EqualValues(t, 1, countersOf(m, a).Unfinished, "the backlog is true meanwhile")
	require.EqualValues(t, 1, m.Meta().Unmatched, "only the last one has gone")

	b := subscribe(t, m, afterSetUp-1, ofType("b"))
	settle(t, m, afterSetUp-1)
	settle(t, m, afterSetUp)
	require.Equal(t, []queue.Address{2, 4}, waiting(t, m, b))
	require.EqualValues(t, 3, m.Meta().Counters.Messages)
	require.EqualValues(t, 2, m.Meta().Unmatched)
	m.RequireSame()
}

func TestAnEmptyQueueKeepsNewMessagesForMoments(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	subscribe(t, m, t0, ofType("a"))
	chores, err := m.Chores(t0+queue.Hour, 0)
	require.NoError(t, err)
	require.Zero(t, chores, "an idle shard sleeps")
	put(m, t0, typed("b")...)
	settle(t, m, t0+queue.KeepsNewMs-1)
	require.EqualValues(t, 1, m.Meta().Counters.Messages)
	settle(t, m, t0+queue.KeepsNewMs)
	require.Zero(t, m.Meta().Counters.Messages)
	require.EqualValues(t, 1, m.Meta().Unmatched)
	m.RequireSame()
}

func TestADamagedHeaderEndsNoMessage(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	subscribe(t, m, t0, ofType("a"))
	put(m, afterSetUp, typed("a")...)
	_, pairs := statePairs(t, m)
	b := m.Shard().NewBatch()
	b.Set(pairs[0].key, bytes.Replace(pairs[0].value, []byte("type\x01a"), []byte("type\x01b"), 1))
	require.NoError(t, m.Shard().Commit(b))
	require.NoError(t, b.Close())
	raw, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: afterSetUp})
	require.NoError(t, err)
	_, err = m.Apply(m.Meta().Applied+1, raw)
	require.ErrorIs(t, err, queue.ErrDamaged)
}

func TestASkipIsNoAck(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	g := subscribe(t, m, t0, ofType("a"))
	message := typed("b")[0]
	message.DedupID = []byte("id")
	put(m, afterSetUp, message)
	settle(t, m, afterSetUp)
	require.Equal(t, queue.GroupCounters{Assigned: 1, Skipped: 1}, countersOf(m, g))
	require.False(t, put(m, afterSetUp, message).Duplicate, "nobody has got the message, so its id is free")
}

func TestReadsOfUnwantedMessagesAreBounded(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	g := subscribe(t, m, t0, ofType("a"))
	for range 10 {
		put(m, t0, queue.Message{Body: make([]byte, 1<<20)})
	}
	list, next, err := m.Deliverables(g, 0, 100, true)
	require.NoError(t, err)
	require.Empty(t, list)
	require.EqualValues(t, 9, next)
	m.Do(&queue.Retention{Stamp: t0})
	info, _ := m.Group(g)
	require.EqualValues(t, 9, info.Unsifted)
}

func TestANewGroupsBacklogHoldsUpNoSift(t *testing.T) {
	queue.LowerMaxSifted(t, 10)
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{Mode: queue.ModeLog})
	old := subscribe(t, m, t0, ofType("a"))
	put(m, t0, typed(strings.Repeat("b", 100))...)
	settle(t, m, t0)
	late := subscribe(t, m, t0, ofType("a"))
	put(m, t0, typed("bbb")...)
	m.Do(&queue.Retention{Stamp: t0})
	require.Zero(t, countersOf(m, old).Unfinished)
	require.EqualValues(t, 5, countersOf(m, late).Skipped)
}

// subscriber is what a group should have to do with.
type subscriber struct {
	id    queue.GroupID
	types string // "": all
	wants []queue.Address
}

func (s *subscriber) filter() queue.Filter { return ofType(strings.Split(s.types, "")...) }

func (s *subscriber) offer(a queue.Address, letter byte) {
	if s.types == "" || strings.IndexByte(s.types, letter) >= 0 {
		s.wants = append(s.wants, a)
	}
}

// filterModel drives a shard by commands that bear on filters. A group wants exactly the messages that its filter
// matched at their publish, or at the group's creation or reset, however far the sift has come.
type filterModel struct {
	m       *queuetest.Machine
	now     queue.Stamp
	letters string // by address, from 1
	groups  []*subscriber
}

func (f *filterModel) types(t *rapid.T) string {
	return rapid.SampledFrom([]string{"a", "b", "ab", "c", ""}).Draw(t, "types")
}

func (f *filterModel) any(t *rapid.T) (*subscriber, queue.GroupInfo) {
	if len(f.groups) == 0 {
		t.Skip()
	}
	s := rapid.SampledFrom(f.groups).Draw(t, "group")
	g, _ := f.m.Group(s.id)
	return s, g
}

func (f *filterModel) offerStored(t *rapid.T, s *subscriber) {
	s.wants = nil
	for i := range len(f.letters) {
		_, stored, err := f.m.Head(queue.Address(i + 1))
		if require.NoError(t, err); stored {
			s.offer(queue.Address(i+1), f.letters[i])
		}
	}
}

func (f *filterModel) Publish(t *rapid.T) {
	letters := rapid.StringMatching("[abcd]{1,5}").Draw(t, "letters")
	letters = strings.Repeat(letters, rapid.SampledFrom([]int{1, 1, 1, 40}).Draw(t, "times"))
	list := typed(letters)
	if rapid.Bool().Draw(t, "delayed") {
		list[0].VisibleAt = f.now + queue.Hour
	}
	first := put(f.m, f.now, list...).Address
	for i := range len(letters) {
		for _, s := range f.groups {
			s.offer(first+queue.Address(i), letters[i])
		}
	}
	f.letters += letters
}

func (f *filterModel) Create(t *rapid.T) {
	if len(f.groups) == 4 {
		t.Skip()
	}
	s, c := &subscriber{types: f.types(t)}, config("")
	c.Filter = s.filter()
	s.id = f.m.Do(&queue.Group{Stamp: f.now, Op: queue.GroupCreate, Name: fmt.Sprint("g", len(f.m.Log)), Config: c,
		OperationID: uint64(len(f.m.Log)) + 1, FirstHome: 1}).Group
	f.offerStored(t, s)
	f.groups = append(f.groups, s)
}

func (f *filterModel) Change(t *rapid.T) {
	s, g := f.any(t)
	switch rapid.IntRange(0, 5).Draw(t, "change") {
	case 4:
		f.m.Do(&queue.Group{Stamp: f.now, Op: queue.GroupReset, ID: s.id, ExpectedEpoch: g.Epoch})
		f.offerStored(t, s)
	case 5:
		f.m.Do(&queue.Group{Stamp: f.now, Op: queue.GroupDelete, ID: s.id, ExpectedEpoch: g.Epoch})
		f.groups = slices.DeleteFunc(f.groups, func(other *subscriber) bool { return other == s })
	default:
		if next := (subscriber{types: f.types(t)}); refilter(f.m, s.id, next.filter()) == code.OK {
			s.types = next.types
		} else {
			require.True(t, g.Unsifted != 0 && g.Unsifted <= g.FilterFrom)
		}
	}
}

func (f *filterModel) Settle(t *rapid.T) {
	s, g := f.any(t)
	if len(s.wants) == 0 {
		t.Skip()
	}
	i := rapid.IntRange(0, len(s.wants)-1).Draw(t, "first")
	for _, a := range s.wants[i:min(len(s.wants), i+30)] {
		if a%7 == 0 {
			entries := []queue.ExpireEntry{{Kind: queue.ExpireDead, Address: a}}
			f.m.Do(&queue.Expire{Stamp: f.now, Group: s.id, Epoch: g.Epoch, Entries: entries})
		} else {
			f.m.Do(&queue.Ack{Stamp: f.now, Group: s.id, Epoch: g.Epoch,
				Ranges: []queue.AddressRange{{First: a, Last: a}}})
		}
	}
	s.wants = slices.Delete(s.wants, i, min(len(s.wants), i+30))
}

func (f *filterModel) Housekeep(t *rapid.T) {
	f.now += rapid.SampledFrom([]queue.Stamp{0, queue.KeepsNewMs, queue.SetUpMs}).Draw(t, "wait")
	c := &queue.Retention{Stamp: f.now, ReclaimLine: f.m.Meta().Last}
	if rapid.IntRange(0, 9).Draw(t, "purge") == 9 {
		c.PurgeTo = c.ReclaimLine / 2
	}
	f.m.Do(c)
	for _, s := range f.groups {
		s.wants = slices.DeleteFunc(s.wants, func(a queue.Address) bool { return a <= c.PurgeTo })
	}
}

func (f *filterModel) Reopen(t *rapid.T) { require.NoError(t, f.m.Reload()) }

func (f *filterModel) Check(t *rapid.T) {
	require.NoError(t, f.m.Check())
	for _, s := range f.groups {
		list, _, err := f.m.Deliverables(s.id, 0, 1<<20, true)
		require.NoError(t, err)
		require.True(t, slices.EqualFunc(list, s.wants, func(d queue.Deliverable, a queue.Address) bool {
			return d.Address == a
		}), "group %d wants %v, and has %v", s.id, s.wants, list)
		if g, _ := f.m.Group(s.id); g.Unsifted == 0 {
			require.EqualValues(t, len(s.wants), g.Counters.Unfinished)
		}
	}
}

func TestFiltersAgainstAModel(t *testing.T) {
	queue.LowerMaxSifted(t, 100)
	rapid.Check(t, func(rt *rapid.T) {
		f := &filterModel{m: shardAt(t, queue.LevelLimits, queue.QueueOptions{}), now: t0}
		rt.Repeat(rapid.StateMachineActions(f))
		settle(t, f.m, f.now+queue.SetUpMs)
		f.Check(rt)
		wanted := map[queue.Address]bool{}
		for _, s := range f.groups {
			dead, _, err := f.m.DeadLetters(s.id, 0, 1<<20, false)
			require.NoError(rt, err)
			for _, d := range dead {
				wanted[d.Address] = true
			}
			for _, a := range s.wants {
				wanted[a] = true
			}
		}
		if len(f.groups) > 0 {
			require.EqualValues(rt, len(wanted), f.m.Meta().Counters.Messages, "nothing else is stored")
		}
		f.m.RequireSame()
	})
}
