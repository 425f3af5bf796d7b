package home

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func perKey(count uint32, period time.Duration) queue.GroupConfig {
	return queue.GroupConfig{
		Limits: queue.Limits{RatePerKey: queue.Rate{Count: count, PeriodMs: uint64(period.Milliseconds())}}}
}

func TestASlowKeyStopsNoOther(t *testing.T) {
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		const backlog = lookAhead + 5000
		d := newDesk(t, o, perKey(1, time.Second))
		d.send(backlog, of("slow"))
		buried := d.send(1, of("buried"))
		d.send(3*newestSpan, of("slow"))
		ds := d.all()
		require.Equal(t, []queue.Address{1, buried}, addresses(ds))
		d.ack(ds)
		require.Less(t, d.led.weight(), 2*readAhead)

		other := d.send(1, of("other"))
		a := d.account()
		if require.False(t, a.LookAheadFull); o.Ordering == queue.OrderKey {
			require.Equal(t, queue.Account{Ready: 2, Throttled: 1, Blocked: a.Unfinished() - 2}, a)
		} else {
			require.Equal(t, queue.Account{Ready: a.Unfinished(), Throttled: a.Unfinished() - 1}, a)
		}
		ds, _ = d.once(10)
		require.Equal(t, []queue.Address{other}, addresses(ds))
		for next := queue.Address(2); next < 2*readAhead; next++ {
			d.ack(ds)
			d.now += time.Second
			ds = d.all()
			require.Equal(t, []queue.Address{next}, addresses(ds))
		}
	})
}

// More closed keys than the look-ahead has pages for, with their messages side by side and in turns.
func TestEachOfManyClosedKeysGetsItsRate(t *testing.T) {
	const keys, each = 600, 260
	for name, key := range map[string]func(int) int{
		"side by side": func(i int) int { return i / each }, "in turns": func(i int) int { return i % keys },
	} {
		t.Run(name, func(t *testing.T) {
			bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
				d := newDesk(t, o, perKey(1, 10*time.Second))
				d.send(keys*each, func(i int) queue.Message { return queue.Message{Key: fmt.Append(nil, key(i))} })
				for range 4 {
					ds := d.all()
					require.Len(t, ds, keys)
					d.ack(ds)
					require.Less(t, len(d.led.tracked), 3*lookAheadKeyed)
					d.now += 10 * time.Second
				}
			})
		})
	}
}

func TestDueMessagesOfAClosedKeyStopNoOther(t *testing.T) {
	const backlog = lookAhead + 100
	d := newDesk(t, queue.QueueOptions{}, perKey(1, time.Second))
	later := func(key string) func(int) queue.Message {
		return func(int) queue.Message { return queue.Message{Key: []byte(key), VisibleAt: d.stamp() + 1000} }
	}
	d.send(backlog, later("slow"))
	other := d.send(1, later("other"))
	d.now += time.Second
	require.Equal(t, []queue.Address{1, other}, addresses(d.all()))
	require.Less(t, d.led.weight(), readAhead)

	other = d.send(1, later("other")) // The change of the index begins a sweep.
	d.now += time.Second
	require.ElementsMatch(t, []queue.Address{2, other}, addresses(d.all()))
	require.EqualValues(t, backlog-2, d.account().Throttled)
	require.Equal(t, backlog-2, d.led.flows.byKey[flowKeyOf([]byte("slow"))].asides[0].listed(), "listed twice")
}

func TestRedrivenMessagesOfAClosedKeyStopNoOther(t *testing.T) {
	testtier.Integration(t, "a large input")
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{MaxInFlight: 2 * lookAhead})
	d.send(lookAhead+10, of("slow"))
	d.reject(d.all())
	d.configure(perKey(1, time.Second))
	d.redriveAll()
	other := d.send(1, of("other"))
	require.Equal(t, []queue.Address{1, other}, addresses(d.all()))
	d.configure(queue.GroupConfig{MaxInFlight: 2 * lookAhead})
	require.Len(t, d.all(), lookAhead+9)
}

func TestAKeyKeepsItsOrderThroughItsBacklog(t *testing.T) {
	const n = 3*readAhead + 7
	for _, batches := range []bool{false, true} {
		d := newDesk(t, inKeys, queue.GroupConfig{KeyBatches: batches})
		d.send(2*n, func(i int) queue.Message { return queue.Message{Key: []byte{byte(i % 2)}} })
		next := [2]queue.Address{1, 2}
		for ds := d.all(); len(ds) > 0; ds = d.all() {
			for _, x := range ds {
				require.Equal(t, next[x.Message.Key[0]], x.Message.Address)
				next[x.Message.Key[0]] += 2
			}
			d.ack(ds)
		}
		require.Equal(t, [2]queue.Address{2*n + 1, 2*n + 2}, next)
		require.Zero(t, d.led.weight()+len(d.led.chains))
	}
}

// A new home finds a recorded lease deep in a key's backlog. The messages before that lease go first.
func TestARecordedLeaseWaitsForTheRefill(t *testing.T) {
	d := newDesk(t, inKeys, queue.GroupConfig{KeyBatches: true})
	d.send(4*readAhead, of("a"))
	ds := d.receive(3 * readAhead)
	d.release(ds[:len(ds)-1], ReleaseOptions{})
	d.now += time.Second
	d.led.recordDue(d.now, d.stamp())
	d.flush()
	d.restart()
	d.send(1, of("b"))
	first := d.receive(1)
	d.ack(d.receive(1)) // The scan has crossed the key for this one.
	d.release(ds[len(ds)-1:], ReleaseOptions{})
	d.release(first, ReleaseOptions{})
	require.NoError(t, d.led.Check())
	ds = d.receive(MaxReceive)
	require.Len(t, ds, MaxReceive)
	require.IsIncreasing(t, addresses(ds))
	require.EqualValues(t, MaxReceive, ds[MaxReceive-1].Message.Address)
}

func TestAPurgeEmptiesTheBacklogOfAKey(t *testing.T) {
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		d := newDesk(t, o, queue.GroupConfig{Limits: queue.Limits{MaxInFlightPerKey: 1}})
		last := d.send(20_000, of("a"))
		ds := d.all()
		d.do(&queue.Retention{Stamp: d.stamp(), PurgeTo: last - 1})
		d.ack(ds)
		require.Equal(t, []queue.Address{last}, addresses(d.all()))
		require.Equal(t, backlogs{}, d.led.backlogs)
	})
}

func TestANewLimitCountsLiveLeases(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(5, of("a"))
	ds := d.receive(2)
	d.configure(queue.GroupConfig{Limits: queue.Limits{MaxInFlightPerKey: 2}})
	require.Empty(t, d.all())
	d.settle(ds[:1], func(r Receipt, by ref) code.Code {
		c, _ := d.led.ack(r, true, by, d.now)
		require.False(t, d.led.tracked[1].ack.patient, "the key waits for this ack")
		return c
	})
	require.Equal(t, []queue.Address{3}, addresses(d.all()))

	d.now += time.Second
	d.led.recordDue(d.now, d.stamp())
	d.flush()
	d.restart()
	require.Empty(t, d.all(), "recorded leases count at a new home")
}

func TestAKeyBatchEndsAtTheLimit(t *testing.T) {
	c := perKey(1, time.Second)
	c.KeyBatches, c.Limits.RatePerKey.Burst, c.Limits.MaxInFlightPerKey = true, 5, 3
	d := newDesk(t, inKeys, c)
	d.send(10, of("a"))
	d.now += time.Minute
	ds := d.all()
	require.Equal(t, []queue.Address{1, 2, 3}, addresses(ds))
	d.ack(ds)
	require.Equal(t, []queue.Address{4, 5}, addresses(d.all()))
}

func TestARecheckOpensNoKey(t *testing.T) {
	d := newDesk(t, inKeys, perKey(1, time.Hour))
	d.send(2, of("a"))
	d.ack(d.all())
	require.Empty(t, d.all())
	d.marks.disorder.Add(1)
	_, err := d.led.tidy(d.now, d.stamp())
	require.NoError(t, err)
	require.Empty(t, d.all())
	require.Equal(t, time.Hour, d.led.nextEvent(d.now, d.stamp(), true))
}

// While a scout crosses a backlog, every call asks for a tick at once. Each tick would queue up for the group's lock,
// and ask for the next.
func TestAGroupHasOneTickWaiting(t *testing.T) {
	s := newSoloShard(t, queue.GroupConfig{})
	s.publish(1, func(int) string { return "" })
	g, err := s.serve().group("g")
	require.NoError(t, err)
	g.mu.Lock()
	defer g.mu.Unlock()
	at := time.Duration(0)
	require.Eventually(t, func() bool {
		at++
		g.arm(at, at)
		return g.timerAt != at
	}, time.Minute, time.Millisecond)
}
