package home

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// tinyBounds make a few messages spill, overflow the lists, and overflow the keys.
var tinyBounds = []waitBounds{
	{spillAfter: 1, listBytes: maxBacklogBytes, keys: 1000},
	{spillAfter: 1, listBytes: 3 * slotBytes, keys: 1000},
	{spillAfter: 1000, listBytes: 1, keys: 1000},
	{spillAfter: 1, listBytes: maxBacklogBytes, keys: 1},
	{spillAfter: 3, listBytes: 1, keys: 2},
}

// consume acks what may go now, and counts it.
func (d *desk) consume() (n int) {
	for ds := d.receive(MaxReceive); len(ds) > 0; ds = d.receive(MaxReceive) {
		d.ack(ds)
		n += len(ds)
	}
	require.NoError(d.t, d.led.Check())
	return n
}

func (d *desk) tidy() {
	for d.led.recheckFrom = 0; d.led.outdated(); {
		_, err := d.led.tidy(d.now, d.stamp())
		require.NoError(d.t, err)
	}
}

func TestAMailingStopsNoOtherKey(t *testing.T) {
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		const keys = 40_000
		d := storingDesk(t, o, perKey(1, time.Hour))
		d.send(2*keys, func(i int) queue.Message { return queue.Message{Key: fmt.Append(nil, i/2)} })
		d.send(1, of("new"))
		d.send(1, of(""))
		require.Equal(t, keys+2, d.consume())
		require.Equal(t, queue.Account{Ready: keys, Throttled: keys}, d.account())
		require.Less(t, d.led.weight(), 2*usualBounds.spillAfter)

		d.send(1, of("buried"))
		d.send(2*newestSpan, of("new"))
		d.restart()
		require.Equal(t, 1, d.consume())
		require.Less(t, d.led.nextEvent(d.now, d.stamp(), true), time.Hour, "a waiting receive wakes for the list")
		d.now += time.Hour - time.Millisecond
		require.Zero(t, d.consume())
		d.now += time.Millisecond
		require.Equal(t, keys+1, d.consume())
		require.Zero(t, d.led.listedWeight())
	})
}

func TestAThrottledKeyGetsItsOldestMessage(t *testing.T) {
	const keys = 100
	d := storingDesk(t, queue.QueueOptions{}, perKey(1, time.Hour))
	d.send(2*keys, amongKeys(keys))
	d.led.undo(d.all(), d.now)
	ds := d.all()
	require.Len(t, ds, keys)
	require.EqualValues(t, keys, slices.Max(addresses(ds)), "given back")

	d.ack(ds)
	require.Empty(t, d.all())
	d.led.spill(d.now, d.stamp())
	d.send(keys, amongKeys(keys))
	require.Empty(t, d.all())
	d.now += time.Hour
	ds = d.all()
	require.Len(t, ds, keys)
	require.EqualValues(t, 2*keys, slices.Max(addresses(ds)), "from the wait list")
}

func TestKeysAtTheirInFlightLimitStopNoOther(t *testing.T) {
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		const keys = maxBacklogBytes/flowBytes + 5000
		d := newDesk(t, o, queue.GroupConfig{MaxInFlight: 2 * keys, Limits: queue.Limits{MaxInFlightPerKey: 1}})
		d.led.chainShare = 1
		d.send(2*keys, func(i int) queue.Message { return queue.Message{Key: fmt.Append(nil, i/2)} })
		ds := d.all()
		require.Len(t, ds, keys)
		d.ack(ds)
		require.Len(t, d.all(), keys)
	})
}

func TestWaitingMessagesStopNoGroupOfAnExhaustedTenant(t *testing.T) {
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		d := storingDesk(t, o, perKey(1, time.Hour))
		account := NewBudget(1 << 20).NewAccount(lookAheadKeyed)
		(&share{account: account}).report(0, 2*lookAheadKeyed, false)
		d.led.share = &share{account: account}
		d.send(4000, amongKeys(2000))
		d.send(1, of("new"))
		require.Equal(t, 2001, d.consume())
		require.Less(t, d.led.weight(), 2*readAhead)
	})
}

// waitingWorld compares a desk with what users expect: whatever may go does go, in the order of its key.
type waitingWorld struct {
	*desk
	*rand.Rand
	opens map[string]time.Duration // by key
	out   map[queue.Address]Delivery
}

const waitingPeriod = time.Minute

func TestWaitingMessagesInLittleMemory(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
		for seed := range uint64(2 * len(tinyBounds)) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				c := perKey(1, waitingPeriod)
				c.Limits.MaxInFlightPerKey, c.UnlimitedAttempts = 1, true
				w := waitingWorld{storingDesk(t, o, c), rand.New(rand.NewPCG(seed, 0)), map[string]time.Duration{},
					map[queue.Address]Delivery{}}
				for range 100 {
					w.led.bounds, w.led.chainShare = tinyBounds[seed%uint64(len(tinyBounds))], 1+int(seed%2)*100
					w.step()
					w.receiveAll()
				}
			})
		}
	})
}

func (w waitingWorld) unfinished() (all []queue.Deliverable) {
	for from := queue.Address(1); from != 0; {
		page, next, err := w.state.Deliverables(worldGroup, from, 1000, true)
		require.NoError(w.t, err)
		all, from = append(all, page...), next
	}
	return all
}

func (w waitingWorld) wait() time.Duration { return time.Duration(1+w.IntN(90_000)) * time.Millisecond }

func (w waitingWorld) step() {
	w.now += time.Second + (w.wait() / 4).Truncate(time.Millisecond) // Stored times are whole milliseconds.
	for _, a := range slices.Sorted(maps.Keys(w.out)) {
		if w.IntN(4) > 0 {
			w.settleOne(w.out[a])
			delete(w.out, a)
		}
	}
	all := w.unfinished()
	switch n := w.IntN(12); {
	case n < 5 || len(all) == 0:
		w.send(w.IntN(30), w.message)
	case n == 5:
		w.redriveAll()
	case n == 6:
		w.led.leaving = true
		w.led.recordDue(w.now, w.stamp())
		w.flush()
		w.restart()
	case n == 7:
		d := all[w.IntN(len(all))]
		a := &acting{ActRequest: ActRequest{Act: Act(1 + w.IntN(3)), Addresses: []queue.Address{d.Address}},
			call: newCall(1), out: make([]Acted, 1)}
		_, err := w.led.act(a, moment{w.now, w.stamp()})
		require.NoError(w.t, err)
		w.flush()
	case n == 8:
		if i := slices.IndexFunc(all, func(d queue.Deliverable) bool { return d.VisibleAt > w.stamp() }); i >= 0 {
			cancel := queue.DelayedChange{Address: all[i].Address, Expected: all[i].VisibleAt}
			w.do(&queue.Retention{Stamp: w.stamp(), Delayed: []queue.DelayedChange{cancel}})
		}
	case n == 9 && w.out[all[0].Address].Attempt == 0:
		w.do(&queue.Retention{Stamp: w.stamp(), PurgeTo: all[0].Address})
	}
	w.tidy()
}

func (w waitingWorld) message(int) queue.Message {
	m := queue.Message{Priority: uint8(w.IntN(4) / 3)}
	if w.IntN(10) > 0 {
		m.Key = fmt.Append(nil, w.IntN(1+w.IntN(40)))
	}
	if w.IntN(4) == 0 {
		m.VisibleAt = stampAfter(w.stamp(), w.wait())
	}
	return m
}

func (w waitingWorld) settleOne(d Delivery) {
	switch ds, delay := []Delivery{d}, w.wait(); w.IntN(8) {
	case 0:
		w.reject(ds)
	case 1:
		w.release(ds, ReleaseOptions{Delay: delay, Hold: HoldKey})
		w.opens[string(d.Message.Key)] = max(w.opens[string(d.Message.Key)], w.now+delay)
	case 2:
		w.settle(ds, func(r Receipt, by ref) code.Code {
			return w.led.nack(r, NackItem{HasDelay: true, Delay: delay}, by, w.now, w.stamp())
		})
	default:
		w.ack(ds)
	}
}

func (w waitingWorld) receiveAll() {
	for _, d := range w.all() {
		key := string(d.Message.Key)
		require.True(w.t, key == "" || w.opens[key] <= w.now, "key %s is closed", key)
		w.opens[key], w.out[d.Message.Address] = w.now+waitingPeriod, d
	}
	byKey := map[string][]queue.Deliverable{}
	for _, d := range w.unfinished() {
		byKey[string(d.Key)] = append(byKey[string(d.Key)], d)
	}
	isOut := func(d queue.Deliverable) bool { return w.out[d.Address].Attempt != 0 }
	waits := func(d queue.Deliverable) bool { return max(d.VisibleAt, d.Retry.NotBefore) > w.stamp() || isOut(d) }
	for key, list := range byKey {
		if key != "" && w.led.keyed { // A redriven message may come later, but not earlier.
			first := slices.IndexFunc(list, func(d queue.Deliverable) bool { return d.Retry.Round == 0 })
			if first >= 0 {
				require.False(w.t, slices.ContainsFunc(list[first+1:], isOut), "key %s is out of order", key)
				list = list[:first+1]
			}
			require.True(w.t, w.opens[key] > w.now || slices.ContainsFunc(list, waits), "key %s is stranded", key)
		} else if key == "" || w.opens[key] <= w.now && !slices.ContainsFunc(list, isOut) {
			require.Empty(w.t, slices.DeleteFunc(list, waits), "stranded")
		}
	}
}
