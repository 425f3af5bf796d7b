package home

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestABacklogDrainsByPriority(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{})
	random := rand.New(rand.NewPCG(1, 2))
	d.send(20_000, func(int) queue.Message { return queue.Message{Priority: uint8(random.IntN(10))} })
	var got []Delivery
	for ds := d.receive(100); len(ds) > 0; ds = d.receive(100) {
		got = append(got, ds...)
		d.ack(ds)
	}
	require.Len(t, got, 20_000)
	require.True(t, slices.IsSortedFunc(got, func(a, b Delivery) int {
		return int(b.Message.Priority)<<20 - int(a.Message.Priority)<<20 +
			int(a.Message.Address) - int(b.Message.Address)
	}))
}

func TestAMessageKeepsItsPriority(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{DelaysMs: []uint64{1000}})
	d.send(1000, ranked(1, 0))
	urgent := []queue.Address{d.send(1, ranked(2, d.stamp()+1000))}
	comesFirst := func(after string) []Delivery {
		d.release(d.receive(5), ReleaseOptions{}) // Retries of a lower priority wait too.
		d.now += time.Second
		ds := d.receive(1)
		require.Equal(t, urgent, addresses(ds), "after %s", after)
		require.EqualValues(t, 2, ds[0].Message.Priority)
		return ds
	}
	ds := comesFirst("a delay")
	d.settle(ds, func(r Receipt, by ref) code.Code { return d.led.nack(r, NackItem{}, by, d.now, d.stamp()) })
	d.reject(comesFirst("a retry"))
	d.redriveAll()
	d.release(comesFirst("a redrive"), ReleaseOptions{Delay: time.Second})
	d.restart()
	d.release(comesFirst("a change of home"), ReleaseOptions{})
	d.led.shed()
	d.ack(comesFirst("a shed"))
}

func TestRetriesFillNoHigherLevel(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{MaxInFlight: 2 * lookAhead})
	d.send(lookAhead+1, ranked(0, 0))
	d.release(d.all(), ReleaseOptions{Delay: time.Hour})
	d.send(1, ranked(0, 0))
	require.Len(t, d.all(), 1)
	d.send(3*readAhead, ranked(1, 0))
	require.Len(t, d.all(), 3*readAhead)
}

func TestAnUrgentMessagePassesWhatIsDue(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(100_000, ranked(0, d.stamp()+1000))
	dueToo := d.send(1, ranked(5, d.stamp()+1000))
	d.now += time.Second
	ds, _ := d.once(1)
	require.Equal(t, []queue.Address{1}, addresses(ds), "the lower level is served meanwhile")
	require.Less(t, d.led.levels.at(5).delays.swept, 20_000, "one take has crossed the index")

	fresh := d.send(1, ranked(5, 0))
	ds, _ = d.once(1)
	require.Equal(t, []queue.Address{fresh}, addresses(ds))
	for d.scout() {
	}
	ds, _ = d.once(1)
	require.Equal(t, []queue.Address{dueToo}, addresses(ds))
}

func TestANewHomeReadsTheNewestUrgentMessagesFirst(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{MaxInFlight: 100_000})
	d.send(40_000, func(i int) queue.Message { return queue.Message{Priority: uint8(i % 2 * 9)} })
	var ds []Delivery
	for len(ds) < 20_000 {
		ds = append(ds, d.receive(MaxReceive)...)
	}
	old := ds[15_000].Message.Address
	d.ack(slices.Delete(ds, 15_000, 15_001))
	d.restart()
	fresh := d.send(1, ranked(9, 0))
	ds, _ = d.once(2)
	require.Equal(t, []queue.Address{fresh, 1}, addresses(ds))
	for d.scout() {
	}
	ds, _ = d.once(2)
	require.Equal(t, []queue.Address{old, 3}, addresses(ds))
}

func TestLimitsCountOverAllPriorities(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, perKey(1, time.Second))
	keyed := func(key string, priority uint8) func(int) queue.Message {
		return func(int) queue.Message { return queue.Message{Key: []byte(key), Priority: priority} }
	}
	d.send(2, keyed("a", 0))
	d.send(5000, keyed("a", 9))
	other := d.send(1, keyed("b", 0))
	require.Equal(t, []queue.Address{3, other}, addresses(d.all()), "a closed key holds up nobody")
	d.now += time.Second
	require.Equal(t, []queue.Address{4}, addresses(d.all()))

	d.configure(queue.GroupConfig{}) // Each level's scan turns back.
	rest := addresses(d.all())
	require.Len(t, rest, 5000)
	require.Equal(t, []queue.Address{1, 2}, rest[len(rest)-2:])
}
