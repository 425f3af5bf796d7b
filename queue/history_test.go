package queue_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// fail applies an entry about one message, with an attempt that has the detail.
func fail(m *queuetest.Machine, id queue.GroupID, a queue.Address, kind queue.ExpireKind, detail string) bool {
	state, _, _, _ := m.RetryOf(id, a)
	g, _ := m.Group(id)
	e := queue.ExpireEntry{Kind: kind, Address: a, Change: state.Change, Attempts: state.Attempts + 1,
		Attempt: &queue.Attempt{Number: state.Attempts + 1, Outcome: queue.OutcomeFailed, Detail: detail}}
	r := m.Do(&queue.Expire{Stamp: m.Meta().Clock, Group: id, Epoch: g.Epoch, Entries: []queue.ExpireEntry{e}})
	return r.Code == code.OK && r.Expires[0].Applied
}

// waitUntil moves the shard's clock, by the greatest steps that it takes, and then does the housekeeping.
func waitUntil(t *testing.T, m *queuetest.Machine, at queue.Stamp) {
	for m.Meta().Clock+queue.Hour < at {
		m.Do(&queue.Retention{Stamp: at})
	}
	settle(t, m, at)
}

func jobAt(t require.TestingT, m *queuetest.Machine, a queue.Address) queue.Job {
	job, err := m.Job(a, m.Meta().Clock)
	require.NoError(t, err)
	return job
}

func detailsOf(t require.TestingT, m *queuetest.Machine, a queue.Address) (list []string) {
	for _, attempt := range jobAt(t, m, a).History.Attempts {
		list = append(list, attempt.Detail)
	}
	return list
}

func requeue(m *queuetest.Machine, id queue.GroupID, a queue.Address) queue.MessageResult {
	g, _ := m.Group(id)
	p := queue.Publish{Whole: true, Requeue: true, Only: g.Name, Messages: []queue.Message{{Seq: queue.Seq(a)}}}
	return m.Do(&queue.Enqueue{Stamp: m.Meta().Clock, Publishes: []queue.Publish{p}}).Publishes[0].Messages[0]
}

func movedMessage(detail string) queue.Message {
	m := typed("a")[0]
	h := queue.History{Attempts: []queue.Attempt{{Outcome: queue.OutcomeFailed, Detail: detail}}}
	m.Bring("jobs", "jobs/0/9@5", h.Encode())
	return m
}

func TestALongDetailKeepsBothEnds(t *testing.T) {
	cut := queue.CutDetail("first" + strings.Repeat("é€", 10_000) + "last")
	require.LessOrEqual(t, len(cut), queue.MaxDetailBytes)
	require.True(t, utf8.ValidString(cut))
	require.Regexp(t, `(?s)^first.*\n\[\.\.\.\]\n.*last$`, cut)
}

func TestAHistoryKeepsItsFirstAndItsNewestAttempts(t *testing.T) {
	stack := strings.Repeat("s", queue.MaxDetailBytes-2)
	for name, c := range map[string]struct {
		detail         func(n int) string
		kept, mostSize int
	}{
		"equal stacks":     {func(int) string { return stack }, queue.MaxHistoryAttempts, queue.MaxDetailBytes + 200},
		"different stacks": {func(n int) string { return fmt.Sprint(n, stack) }, 5, queue.MaxHistoryBytes},
	} {
		var h queue.History
		for n := 1; n <= 30; n++ {
			h.Attempts = append(h.Attempts,
				queue.Attempt{Number: uint32(n), Outcome: queue.OutcomeFailed, Detail: c.detail(n)})
		}
		b := h.Encode()
		require.LessOrEqual(t, len(b), c.mostSize, name)
		got, err := queue.DecodeHistory(b)
		require.NoError(t, err)
		want := append(h.Attempts[:1:1], h.Attempts[31-c.kept:]...)
		require.Equal(t, queue.History{Attempts: want, Omitted: uint32(30 - c.kept)}, got, name)
	}
}

// FuzzHistory: bytes that decode are the only encoding of their history.
func FuzzHistory(f *testing.F) {
	f.Add(movedMessage("stack").History)
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := queue.DecodeHistory(b)
		if err != nil {
			require.ErrorIs(t, err, queue.ErrFormat)
			return
		}
		require.Equal(t, string(b), string(h.Encode()))
	})
}

func TestEveryEndOfAMessageFreesItsHistory(t *testing.T) {
	type machine = *queuetest.Machine
	retain := func(r queue.Retention) func(machine, queue.GroupID) {
		return func(m machine, _ queue.GroupID) { r.Stamp = t0; m.Do(&r) }
	}
	for name, end := range map[string]func(machine, queue.GroupID){
		"ack":     func(m machine, g queue.GroupID) { ackFor(m, g, 1, 1) },
		"reset":   resetToLatest,
		"delete":  func(m machine, g queue.GroupID) { deleteGroup(m, g); m.Do(&queue.Retention{Stamp: t0, PurgeTo: 1}) },
		"purge":   retain(queue.Retention{PurgeTo: 1}),
		"drop":    retain(queue.Retention{DropTo: 1}),
		"removal": retain(queue.Retention{Remove: []queue.Address{1}}),
		"late ack of a dead letter": func(m machine, g queue.GroupID) {
			require.True(t, fail(m, g, 1, queue.ExpireDead, "last"))
			require.True(t, fail(m, g, 1, queue.ExpireAck, "none"))
			require.EqualValues(t, 1, countersOf(m, g).Acked)
		},
		"expiry": func(m machine, _ queue.GroupID) { waitUntil(t, m, t0+30*queue.Day) },
	} {
		t.Run(name, func(t *testing.T) {
			m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
			g := subscribe(t, m, t0, "")
			message := movedMessage("elsewhere")
			message.ExpiresAt = t0 + queue.Day
			put(m, t0, message)
			require.True(t, fail(m, g, 1, queue.ExpireUpdate, "here"))
			require.Equal(t, []string{"elsewhere", "here"}, detailsOf(t, m, 1))
			end(m, g)
			settle(t, m, m.Meta().Clock+queue.Hour)
			require.Zero(t, m.HistoryBytes())
			m.RequireSame()
		})
	}
}

func TestTheOldestMessagesLoseTheirHistories(t *testing.T) {
	queue.LowerHistoryBounds(t, 3500, 100)
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	put(m, t0, typed("aaaaa")...)
	stack := strings.Repeat("s", 1000)
	for _, a := range []queue.Address{2, 5, 1, 4, 3} {
		require.True(t, fail(m, g, a, queue.ExpireUpdate, stack), "a full shard refuses nothing")
	}
	for a, kept := range []int{0, 0, 1, 1, 1} {
		job := jobAt(t, m, queue.Address(a+1))
		require.Len(t, job.History.Attempts, kept)
		require.EqualValues(t, 1, job.Groups[0].Attempts)
	}
	m.RequireSame()
}

func TestARequeuedLetterKeepsItsKeyAndItsHistory(t *testing.T) {
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	put(m, t0, typed("a")...)
	key := jobAt(t, m, 1).Message.IdempotencyKey("jobs", 0)
	for a := queue.Address(1); a <= 2; a++ {
		require.True(t, fail(m, g, a, queue.ExpireDead, fmt.Sprint("stack ", uint64(a))))
		require.Equal(t, a+1, requeue(m, g, a).Address)
		require.Regexp(t, fmt.Sprintf(`^/0/%d@\d+$`, uint64(a+1)), jobAt(t, m, a).Moves[0].To)
	}
	require.Equal(t, key, jobAt(t, m, 3).Message.IdempotencyKey("jobs", 0))
	require.Equal(t, []string{"stack 1", "stack 2"}, detailsOf(t, m, 3))

	restored := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
	for _, c := range imports(t, m, 1, 1) {
		require.Equal(t, code.OK, restored.Do(c).Code)
	}
	require.Equal(t, jobAt(t, m, 3), jobAt(t, restored, 3))
	require.Equal(t, jobAt(t, m, 1), jobAt(t, restored, 1))
	restored.RequireSame()
}

func TestMovesAreForgottenByNumberAndByAge(t *testing.T) {
	queue.LowerHistoryBounds(t, 1<<20, 2)
	m := shardAt(t, queue.LevelEnds, queue.QueueOptions{})
	put(m, t0, typed("aaa")...)
	m.Do(&queue.Retention{Stamp: t0, Remove: []queue.Address{1, 2, 3},
		Moves: []queue.Move{{Address: 1, To: "b/0/1"}, {Address: 2, To: "b/0/2"}, {Address: 3, To: "b/0/3"}}})
	forgotten := func(a queue.Address) bool {
		job := jobAt(t, m, a)
		require.Equal(t, job.MovesForgotten, len(job.Moves) == 0)
		return job.MovesForgotten
	}
	waitUntil(t, m, t0+queue.MoveKeptMs-1)
	require.Equal(t, []bool{true, false, false}, []bool{forgotten(1), forgotten(2), forgotten(3)})
	waitUntil(t, m, t0+queue.MoveKeptMs+2000)
	require.True(t, forgotten(3))
	m.RequireSame()
}

func TestHistoriesNeedTheirLevel(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{})
	g := subscribe(t, m, t0, "")
	c := &queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Messages: []queue.Message{movedMessage("stack")}}}}
	require.NotEqual(t, code.OK, m.Do(c).Code)
	require.Equal(t, code.OK, m.Do(queue.WithoutPasts(c)).Code)
	require.False(t, fail(m, g, 1, queue.ExpireUpdate, "stack"))
	require.Zero(t, m.HistoryBytes())
}

// Check recounts the histories and the moves, and finds those that have outlived their message.
func TestHistoriesStayConsistentUnderAnyCommands(t *testing.T) {
	queue.LowerHistoryBounds(t, 2000, 4)
	rapid.Check(t, func(rt *rapid.T) {
		mode := rapid.SampledFrom([]queue.Mode{queue.ModeWork, queue.ModeLog}).Draw(rt, "mode")
		m := shardAt(t, queue.LevelEnds, queue.QueueOptions{Mode: mode})
		groups := []queue.GroupID{subscribe(t, m, t0, ""), subscribe(t, m, t0, ofType("a"))}
		put(m, t0, typed("ab")...)
		for range 40 {
			i := rapid.IntRange(0, 1).Draw(rt, "group")
			g, _ := m.Group(groups[i])
			now, last := m.Meta().Clock, uint64(m.Meta().Last)
			a := queue.Address(rapid.Uint64Range(max(last, 4)-3, last).Draw(rt, "address"))
			switch op := rapid.IntRange(0, 19).Draw(rt, "operation"); op {
			case 0, 1:
				message := movedMessage("elsewhere")
				message.ExpiresAt = now + queue.Hour*queue.Stamp(op)
				put(m, now, message, typed("b")[0])
			case 2:
				m.Do(&queue.Ack{Stamp: now, Group: g.ID, Epoch: g.Epoch, Ranges: []queue.AddressRange{{First: a, Last: a}}})
			case 3:
				m.Do(&queue.Group{Stamp: now, Op: queue.GroupReset, ID: g.ID, ExpectedEpoch: g.Epoch})
			case 4:
				m.Do(&queue.Group{Stamp: now, Op: queue.GroupDelete, ID: g.ID, ExpectedEpoch: g.Epoch})
				groups[i] = subscribe(t, m, now, ofType("b"))
			case 5:
				m.Do(rapid.SampledFrom([]*queue.Retention{{Stamp: now, PurgeTo: a}, {Stamp: now, DropTo: a},
					{Stamp: now, Remove: []queue.Address{a}}, {Stamp: now, Park: []queue.Address{a}}}).Draw(rt, "retention"))
			case 6:
				waitUntil(t, m, now+rapid.SampledFrom([]queue.Stamp{0, 2 * queue.Hour, 2 * queue.Day}).Draw(rt, "wait"))
			case 7:
				requeue(m, g.ID, a)
			case 8:
				recoverFor(m, now, g.ID)
			case 9:
				refilter(m, g.ID, ofType(rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "filter")))
			default:
				kinds := []queue.ExpireKind{queue.ExpireUpdate, queue.ExpireDead, queue.ExpireRelease,
					queue.ExpireRedrive, queue.ExpireRemove, queue.ExpireAck}
				fail(m, g.ID, a, rapid.SampledFrom(kinds).Draw(rt, "kind"), "stack")
			}
			require.NoError(rt, m.Check())
			require.LessOrEqual(rt, m.HistoryBytes(), uint64(2000))
			jobAt(rt, m, a)
		}
		m.Do(&queue.Retention{Stamp: m.Meta().Clock, PurgeTo: m.Meta().Last})
		settle(t, m, m.Meta().Clock+queue.Hour)
		require.Zero(rt, m.HistoryBytes())
	})
}
