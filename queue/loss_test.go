package queue_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func countLoss(t *testing.T, m *queuetest.Machine, q queue.LossQuery) queue.Loss {
	c, err := m.CountLoss(q)
	require.NoError(t, err)
	defer c.Close()
	for done := false; !done; {
		done, err = c.Step()
		require.NoError(t, err)
	}
	return c.Loss
}

// mixedShard has 9,000 messages over three buckets, 1,000 a second. The groups a and ab take the types in their names,
// and each has acked some of its messages and given up on others.
type mixedShard struct {
	*queuetest.Machine
	a   queue.GroupID
	all []queue.Loss // what each address counts as
	ofA []queue.Loss
}

const mixedEnd = t0 + 10_000

func newMixedShard(t *testing.T, o queue.QueueOptions) *mixedShard {
	s := &mixedShard{Machine: shardAt(t, queue.LevelKeep, o), all: []queue.Loss{{}}, ofA: []queue.Loss{{}}}
	s.a = subscribe(t, s.Machine, t0, ofType("a"))
	groups := []queue.GroupID{s.a, subscribe(t, s.Machine, t0, ofType("a", "b"))}
	random := rand.New(rand.NewPCG(1, 2))
	for at := t0; at < t0+9000; at += 1000 {
		var list []queue.Message
		acks, deaths := [2]queue.Ack{}, [2]queue.Expire{}
		for range 1000 {
			kind, address := random.IntN(3), queue.Address(len(s.all))
			list = append(list, typed("abc"[kind:kind+1])...)
			var in [2]queue.Loss
			for g := kind; g < 2; g++ {
				switch random.IntN(4) {
				case 0:
					in[g].Unfinished = 1
				case 1:
					in[g].Dead = 1
					deaths[g].Entries = append(deaths[g].Entries,
						queue.ExpireEntry{Kind: queue.ExpireDead, Address: address})
				default:
					acks[g].Ranges = append(acks[g].Ranges, queue.AddressRange{First: address, Last: address})
				}
			}
			var as queue.Loss
			switch {
			case kind == 2:
				as.Unmatched = 1
			case in[0].Unfinished+in[1].Unfinished > 0:
				as.Unfinished = 1
			case in[0].Dead+in[1].Dead > 0:
				as.Dead = 1
			case o.Mode == queue.ModeLog:
				as.Finished = 1
			}
			s.all, s.ofA = append(s.all, as), append(s.ofA, in[0])
		}
		put(s.Machine, at, list...)
		for g, id := range groups {
			require.Equal(t, code.OK, s.Do(&queue.Ack{Stamp: at, Group: id, Epoch: 1, Ranges: acks[g].Ranges}).Code)
			require.Equal(t, code.OK, s.Do(&queue.Expire{Stamp: at, Group: id, Epoch: 1,
				Entries: deaths[g].Entries}).Code)
		}
	}
	settle(t, s.Machine, mixedEnd)
	return s
}

func sumOf(list []queue.Loss) (sum queue.Loss) {
	for _, l := range list {
		sum = queue.Loss{Unmatched: sum.Unmatched + l.Unmatched, Unfinished: sum.Unfinished + l.Unfinished,
			Dead: sum.Dead + l.Dead, Finished: sum.Finished + l.Finished}
	}
	return sum
}

// gone sums the messages that are stored no more.
func (s *mixedShard) gone(t *testing.T) queue.Loss {
	var list []queue.Loss
	for a, as := range s.all[1:] {
		_, stored, err := s.Head(queue.Address(a + 1))
		if require.NoError(t, err); !stored {
			list = append(list, as)
		}
	}
	return sumOf(list)
}

func TestLossCountsEachMessageOnce(t *testing.T) {
	for _, mode := range []queue.Mode{queue.ModeWork, queue.ModeLog} {
		s := newMixedShard(t, queue.QueueOptions{Mode: mode})
		for _, to := range []queue.Address{0, 1, 4095, 4096, 5000, 9000} {
			require.Equal(t, sumOf(s.all[:to+1]), countLoss(t, s.Machine, queue.LossQuery{To: to}), to)
			require.Equal(t, sumOf(s.ofA[:to+1]), countLoss(t, s.Machine, queue.LossQuery{To: to, Group: s.a}), to)
		}
		for start, skips := range map[queue.Start]int{
			{Kind: queue.StartEarliest}: 0, {Kind: queue.StartLatest}: 9000, {Kind: queue.StartAddress, At: 70}: 69,
			{Kind: queue.StartTime, At: uint64(t0 + 2000)}: 2000,
		} {
			got := countLoss(t, s.Machine, queue.LossQuery{Start: &start, Group: s.a})
			require.Equal(t, sumOf(s.ofA[:skips+1]), got, start)
		}
	}
}

func TestMessagesWithoutAGroupAreUnfinished(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{})
	put(m, t0, typed("abc")...)
	require.Equal(t, queue.Loss{Unfinished: 3}, countLoss(t, m, queue.LossQuery{To: queue.MaxAddress}))
	require.Equal(t, queue.Loss{Unfinished: 2}, countLoss(t, m, queue.LossQuery{To: 2}))
}

// The count of new options must equal what housekeeping and the next publish then delete.
func TestLossOfOptionsIsWhatTheyDelete(t *testing.T) {
	log := queue.QueueOptions{Mode: queue.ModeLog}
	for name, c := range map[string]struct{ was, next queue.QueueOptions }{
		"log to work":          {log, queue.QueueOptions{}},
		"retain age":           {log, queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 4500}},
		"retain messages":      {log, queue.QueueOptions{Mode: queue.ModeLog, RetainMessages: 2000}},
		"retain bytes":         {log, queue.QueueOptions{Mode: queue.ModeLog, RetainBytes: 100}},
		"work to a short log":  {next: queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 4500}},
		"keep unmatched":       {next: queue.QueueOptions{KeepUnmatchedMs: 4500}},
		"keep unmatched bytes": {next: queue.QueueOptions{KeepUnmatchedBytes: 10_000}},
		"limit":                {next: queue.QueueOptions{MaxMessages: 5000}},
		"drop oldest":          {next: queue.QueueOptions{MaxMessages: 1000, Overflow: queue.OverflowDropOldest}},
		"drop oldest of a log": {log, queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 8500, MaxMessages: 1000,
			Overflow: queue.OverflowDropOldest}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMixedShard(t, c.was)
			was := s.Meta().Options
			c.next.EnsureDefaults()
			require.True(t, c.next.KeepsLess(&was))
			require.False(t, c.next.KeepsLess(&c.next))
			counted := countLoss(t, s.Machine, queue.LossQuery{Options: &c.next, Now: mixedEnd})
			require.NotZero(t, counted)

			drops := c.next.Overflow == queue.OverflowDropOldest
			if c.next.Version = was.Version; drops {
				c.next.MaxMessages++ // The publish that starts the drop needs room too.
			}
			require.Equal(t, code.OK, s.Do(&queue.Retention{Stamp: mixedEnd, Options: &c.next}).Code)
			if settle(t, s.Machine, mixedEnd); drops {
				require.Equal(t, code.OK, put(s.Machine, mixedEnd, typed("a")...).Code)
				settle(t, s.Machine, mixedEnd)
			}
			require.Equal(t, s.gone(t), counted)
		})
	}
}

func TestAShorterTTLTakesOnlyOldMessagesOfSQS(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{TTLMs: 60_000})
	ofSQS := func(at queue.Stamp, more ...queue.Header) queue.Message {
		return queue.Message{ExpiresAt: at + 60_000, Headers: append([]queue.Header{{Name: queue.SQSHeader}}, more...)}
	}
	put(m, t0, ofSQS(t0), queue.Message{ExpiresAt: t0 + 60_000})
	put(m, t0+20_000, ofSQS(t0+20_000), ofSQS(t0+20_000, queue.Header{Name: "first", Value: []byte("1")}))
	next := m.Meta().Options
	next.TTLMs = 10_000
	q := queue.LossQuery{Options: &next, Now: t0 + 21_000}
	require.Zero(t, countLoss(t, m, q), "each message keeps the TTL of its publish")
	q.ThroughSQS = true
	require.Equal(t, queue.Loss{Unfinished: 1}, countLoss(t, m, q))
	q.AgeHeader = "first"
	require.Equal(t, queue.Loss{Unfinished: 2}, countLoss(t, m, q))
}
