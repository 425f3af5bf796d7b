package queue_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/test/testseed"
)

// workQueue is a shard of the newest level.
type workQueue struct {
	*queuetest.Machine
	t   *testing.T
	now queue.Stamp
}

func newWorkQueue(t *testing.T, o queue.QueueOptions) *workQueue {
	q := &workQueue{Machine: queuetest.New(t), t: t, now: t0}
	o.EnsureDefaults()
	q.Do(&queue.Retention{Stamp: t0, Options: &o, FormatLevel: queue.LevelCollect, Binding: true})
	return q
}

// send publishes n copies of a message, and returns how many were stored.
func (q *workQueue) send(n int, m queue.Message) (stored int) {
	for n > 0 {
		fit := max(queue.MaxCommandMessageBytes/(m.Bytes()+1), 1)
		batch := make([]queue.Message, min(n, queue.MaxBatchMessages, fit))
		for i := range batch {
			batch[i] = m
		}
		before := q.Meta().Last
		q.Do(&queue.Enqueue{Stamp: q.now, Publishes: []queue.Publish{{Messages: batch}}})
		n, stored = n-len(batch), stored+int(q.Meta().Last-before)
	}
	return stored
}

// ack finishes first, first+step, … up to last.
func (q *workQueue) ack(id queue.GroupID, first, last, step queue.Address) {
	for first <= last {
		c := &queue.Ack{Stamp: q.now, Group: id, Epoch: 1}
		for ; first <= last && len(c.Ranges) < queue.MaxHousekeeping; first += step {
			c.Ranges = append(c.Ranges, queue.AddressRange{First: first, Last: first})
		}
		require.Equal(q.t, code.OK, q.Do(c).Code)
	}
}

func (q *workQueue) stored() int { return int(q.Meta().Counters.Messages) }

func (q *workQueue) wantedBytes() int {
	u, err := q.WantedUsage()
	require.NoError(q.t, err)
	return int(u.Bytes)
}

// needsManyMessages keeps a test of one goroutine from the race detector's run, where the test would take long.
func needsManyMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("-short stores no backlog")
	}
}

var oneByte = queue.Message{Body: []byte("x")}

// TestFinishedMessagesTakeNoRoom: no chore runs here, and nothing is dropped or refused until the unfinished messages
// alone reach the limit.
func TestFinishedMessagesTakeNoRoom(t *testing.T) {
	for _, c := range []struct {
		waiting, limit, burst int
		overflow              queue.Overflow
		bytes                 bool
	}{
		{1, 100, 55, queue.OverflowDropOldest, false},
		{1, 100, 99, queue.OverflowReject, false},
		{1, 100, 99, queue.OverflowDropOldest, true},
		{1, 100, 55, queue.OverflowReject, true},
		{100_000, 110_000, 10_000, queue.OverflowReject, true},
		{250_000, 300_000, 30_000, queue.OverflowDropOldest, false},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			if c.waiting > 1 {
				needsManyMessages(t)
			}
			o := queue.QueueOptions{Overflow: c.overflow, MaxMessages: uint64(c.limit)}
			if c.bytes {
				o.MaxMessages, o.MaxBytes, o.MaxBodyBytes = 0, uint64(c.limit), 1
			}
			q := newWorkQueue(t, o)
			g := create(t, q.Machine, "g", queue.Start{})
			q.send(c.waiting, oneByte)
			for range 4 {
				first := q.Meta().Last + 1
				require.Equal(t, c.burst, q.send(c.burst, oneByte))
				q.ack(g, first, q.Meta().Last, 1)
			}
			require.Equal(t, c.limit-c.waiting, q.send(c.limit-c.waiting, oneByte))
			require.Zero(t, q.Meta().Counters.Dropped)

			q.send(1, oneByte)
			require.Equal(t, c.limit, q.stored())
			require.Equal(t, c.overflow == queue.OverflowDropOldest, q.Meta().Counters.Dropped == 1)
			require.NoError(t, q.Check())
		})
	}
}

// TestRoomComesOnlyFromWhatAllGroupsHaveFinished also has finished messages between unfinished ones.
func TestRoomComesOnlyFromWhatAllGroupsHaveFinished(t *testing.T) {
	needsManyMessages(t)
	q := newWorkQueue(t, queue.QueueOptions{MaxMessages: 12_000})
	a, b := create(t, q.Machine, "a", queue.Start{}), create(t, q.Machine, "b", queue.Start{})
	q.send(12_000, oneByte)
	q.ack(a, 2, 12_000, 2)
	require.Zero(t, q.send(1, oneByte))
	q.ack(b, 3, 12_000, 3)
	require.Equal(t, 10_000, q.wantedBytes())
	require.Equal(t, 2000, q.send(2001, oneByte))

	q.Do(&queue.Group{Stamp: t0, Op: queue.GroupDelete, ID: b, ExpectedEpoch: 1})
	require.Equal(t, 4000, q.send(4001, oneByte))
	q.RequireSame()
}

// TestEnqueueWaitsForALongCollection: a command that cannot collect enough is to be repeated, and drops nothing.
func TestEnqueueWaitsForALongCollection(t *testing.T) {
	queue.LowerMaxFinished(t, 2)
	q := newWorkQueue(t, queue.QueueOptions{MaxMessages: 100, Overflow: queue.OverflowDropOldest})
	g := create(t, q.Machine, "g", queue.Start{})
	q.send(100, oneByte)
	q.ack(g, 2, 100, 2)
	burst := &queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Messages: make([]queue.Message, 50)}}}
	require.Equal(t, code.Backpressure, q.Do(burst).Code)
	require.Equal(t, code.OK, q.Do(burst).Code)
	require.Equal(t, 100, q.stored())
	require.Zero(t, q.Meta().Counters.Dropped)
	q.RequireSame()
}

// TestCollectionReachesTheTop: acks that keep coming at low addresses do not keep a pass from the high ones.
func TestCollectionReachesTheTop(t *testing.T) {
	queue.LowerMaxFinished(t, 10)
	q := newWorkQueue(t, queue.QueueOptions{})
	g := create(t, q.Machine, "g", queue.Start{})
	q.send(1000, oneByte)
	q.ack(g, 970, 1000, 1)
	for a := queue.Address(2); a < 200; a += 20 {
		q.ack(g, a, a+19, 1)
		q.Do(&queue.Retention{Stamp: t0, ReclaimLine: 1000})
	}
	_, stored, err := q.Message(1000)
	require.NoError(t, err)
	require.False(t, stored)
	settle(t, q.Machine, t0)
	require.Equal(t, 1000-31-200, q.stored())
	q.RequireSame()
}

func TestRaiseAndRestoreCollectWhatLevelSixLeft(t *testing.T) {
	q := &workQueue{Machine: queuetest.New(t), t: t, now: t0}
	q.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelDispatch, Binding: true})
	g := create(t, q.Machine, "g", queue.Start{})
	q.send(50, oneByte)
	q.send(1, queue.Message{ExpiresAt: t0 + 100})
	q.ack(g, 2, 50, 1)
	settle(t, q.Machine, t0)
	require.Equal(t, 51, q.stored())

	restored := newWorkQueue(t, queue.QueueOptions{})
	for _, c := range append(imports(t, q.Machine, 1, 1<<10), &queue.Retention{Stamp: t0, Recover: &queue.Recovery{}}) {
		require.Equal(t, code.OK, restored.Do(c).Code)
	}
	q.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelCollect, Binding: true})
	for _, q := range []*workQueue{q, restored} {
		require.NoError(t, q.Reload())
		settle(t, q.Machine, t0+100)
		require.Equal(t, 1, q.stored())
		q.RequireSame()
	}
}

func TestBacklogOutlastsTheSetUpOfGroups(t *testing.T) {
	setUp := func(t *testing.T) *workQueue {
		q := newWorkQueue(t, queue.QueueOptions{MaxMessages: 40})
		q.send(29, oneByte)
		q.send(1, queue.Message{Body: []byte("x"), VisibleAt: t0 + queue.Hour})
		audit := create(t, q.Machine, "audit", queue.Start{Kind: queue.StartLatest})
		for range 3 { // The first group's own messages come and go meanwhile.
			require.Equal(t, 10, q.send(11, oneByte))
			q.ack(audit, q.Meta().Last-9, q.Meta().Last, 1)
		}
		settle(t, q.Machine, t0+queue.SetUpMs-1)
		list, _, err := q.Browse(0, 100, 1<<20)
		require.NoError(t, err)
		require.Len(t, list, 30)
		return q
	}
	t.Run("a group comes", func(t *testing.T) {
		q := setUp(t)
		work := create(t, q.Machine, "work", queue.Start{})
		info, _ := q.Group(work)
		require.EqualValues(t, 30, info.Counters.Unfinished)
		q.ack(work, 1, 10, 1)
		settle(t, q.Machine, t0)
		require.Equal(t, 20, q.stored(), "an acked message is not kept")

		q.Do(&queue.Group{Stamp: t0, Op: queue.GroupDelete, ID: work, ExpectedEpoch: 1})
		settle(t, q.Machine, t0)
		create(t, q.Machine, "spelled-right", queue.Start{})
		settle(t, q.Machine, t0+queue.SetUpMs)
		require.Equal(t, 20, q.stored())
		q.RequireSame()
	})
	t.Run("none comes", func(t *testing.T) {
		q := setUp(t)
		c, err := q.Chores(t0, 0)
		require.NoError(t, err)
		require.Equal(t, t0+queue.SetUpMs, c.Again)
		settle(t, q.Machine, c.Again)
		require.Zero(t, q.stored())
		q.RequireSame()
	})
}

// TestExpiryReadsNoBacklog: messages that expire much later, or never, are not looked at, whatever their place.
func TestExpiryReadsNoBacklog(t *testing.T) {
	needsManyMessages(t)
	q := newWorkQueue(t, queue.QueueOptions{})
	create(t, q.Machine, "g", queue.Start{})
	q.send(20_000, oneByte)
	require.NoError(t, q.Reload())
	q.send(20_000, queue.Message{ExpiresAt: t0 + queue.Day})
	q.send(1, queue.Message{ExpiresAt: t0 + 10})
	c, err := q.Chores(t0, 0)
	require.NoError(t, err)
	require.Equal(t, queue.Chores{Again: t0 + 10}, c)
	c, err = q.Chores(t0+10, 0)
	require.NoError(t, err)
	require.Equal(t, []queue.Address{40_001}, c.Reclaim)
	require.Zero(t, c.Next)
}

// TestUnreadBacklogHoldsUpNoExpiry: after a restart all messages are read once, and new ones expire meanwhile.
func TestUnreadBacklogHoldsUpNoExpiry(t *testing.T) {
	needsManyMessages(t)
	q := newWorkQueue(t, queue.QueueOptions{})
	q.send(20_000, queue.Message{ExpiresAt: t0 + queue.Day})
	require.NoError(t, q.Reload())
	c, err := q.Chores(t0, 0)
	require.NoError(t, err)
	q.send(1, queue.Message{ExpiresAt: t0 + 10})
	c, err = q.Chores(t0+10, c.Next)
	require.NoError(t, err)
	require.Equal(t, []queue.Address{20_001}, c.Reclaim)
	settle(t, q.Machine, t0+10)
	settle(t, q.Machine, t0+queue.Day)
	require.Zero(t, q.stored())
}

// TestReleasedMessageExpiresBeforeItsOldDeadline: the look for expired messages does not wait out a lease that is over.
func TestReleasedMessageExpiresBeforeItsOldDeadline(t *testing.T) {
	q := newWorkQueue(t, queue.QueueOptions{TTLMs: 1000})
	g := create(t, q.Machine, "g", queue.Start{})
	q.send(1, oneByte)
	decide := func(e queue.ExpireEntry) {
		r := q.Do(&queue.Expire{Stamp: t0, Group: g, Epoch: 1, Entries: []queue.ExpireEntry{e}})
		require.True(t, r.Expires[0].Applied)
		settle(t, q.Machine, t0+2000)
	}
	decide(queue.ExpireEntry{
		Kind: queue.ExpireLease, Address: 1, Lease: queue.LeaseName{Epoch: 1, Number: 1}, Deadline: t0 + queue.Hour,
	})
	require.Equal(t, 1, q.stored())
	decide(queue.ExpireEntry{Kind: queue.ExpireRelease, Address: 1, Change: 1})
	require.Zero(t, q.stored())
}

// TestDedupIdsAreForgottenAsFastAsTheyCome, also in commands of more ids than a chore forgets, and in an idle shard.
func TestDedupIdsAreForgottenAsFastAsTheyCome(t *testing.T) {
	needsManyMessages(t)
	q := newWorkQueue(t, queue.QueueOptions{DedupMs: 1000})
	const batch = 4000
	ids := func() int {
		u := q.Usage()
		return int(u.OverheadBytes-48*q.Meta().Counters.Messages) / 64
	}
	for round := range 4 {
		p := queue.Publish{Messages: make([]queue.Message, batch)}
		for i := range p.Messages {
			p.Messages[i].DedupID = fmt.Append(nil, round, "-", i)
		}
		q.now += 1000
		q.Do(&queue.Enqueue{Stamp: q.now, Publishes: []queue.Publish{p}})
		require.Equal(t, batch, ids())
	}
	settle(t, q.Machine, q.now+2000)
	require.Zero(t, ids())
	q.RequireSame()
}

// TestRetentionByBytesWithLargeMessages: 4,096 large messages can be larger than the disk.
func TestRetentionByBytesWithLargeMessages(t *testing.T) {
	needsManyMessages(t)
	q := newWorkQueue(t, queue.QueueOptions{Mode: queue.ModeLog, RetainBytes: 2 << 20})
	q.send(30, queue.Message{Body: make([]byte, 1<<20)})
	settle(t, q.Machine, t0)
	require.GreaterOrEqual(t, q.stored(), 2)
	require.LessOrEqual(t, q.stored(), 2+8)
	require.NoError(t, q.Check())
}

// TestCollectionOverManyBuckets acks at random, with so small bounds that passes are cut short and ranges are read from
// the store. A replica that reads everything anew before each command must come to the same bytes.
func TestCollectionOverManyBuckets(t *testing.T) {
	needsManyMessages(t)
	queue.LowerMaxFinished(t, 300)
	queue.LowerMaxNear(t, 2)
	random := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	q := newWorkQueue(t, queue.QueueOptions{})
	groups := []queue.GroupID{create(t, q.Machine, "a", queue.Start{}), create(t, q.Machine, "b", queue.Start{})}
	acks := map[queue.Address]int{} // a bit for each group
	for range 12 {
		q.send(1000, oneByte)
		q.send(random.IntN(2)*20, queue.Message{Body: []byte("x"), VisibleAt: t0 + 1})
		for range 6 {
			g, last := random.IntN(2), q.Meta().Last
			first, step := 2+queue.Address(random.Uint64N(uint64(last))), queue.Address(1+random.IntN(3))
			last = min(last, first+queue.Address(random.IntN(4000)))
			q.ack(groups[g], first, last, step)
			for a := first; a <= last; a += step {
				acks[a] |= 1 << g
			}
			q.Do(&queue.Retention{Stamp: t0, ReclaimLine: queue.Address(random.Uint64N(uint64(last) + 500))})
		}
	}
	settle(t, q.Machine, t0)
	for a := queue.Address(1); a <= q.Meta().Last; a++ {
		_, stored, err := q.Head(a)
		require.NoError(t, err)
		require.Equal(t, acks[a] != 3, stored, "address %d", a)
	}
	require.NoError(t, q.Check())

	other := queuetest.New(t)
	for _, cmd := range q.Log {
		require.NoError(t, other.Reload())
		other.Raw(cmd)
	}
	_, want, _ := q.Digest()
	_, got, err := other.Digest()
	require.NoError(t, err)
	require.Equal(t, want, got)
}
