package home

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

var inBatches = queue.GroupConfig{KeyBatches: true, LeaseMs: 10_000, DelaysMs: []uint64{0}}

// sendKeys appends one message for each letter, which is its key; "-" is no key.
func (r *fakeRaft) sendKeys(keys string) {
	r.send(len(keys), func(m *queue.Message) {
		m.Key, keys = []byte(strings.Trim(keys[:1], "-")), keys[1:]
	})
}

// ten receives up to ten messages without a wait.
func ten(t *testing.T, k *Keeper) []int {
	t.Helper()
	return bodies(get(t, k, ReceiveRequest{Max: 10}))
}

func TestKeyBatchesTakeOneKeyAfterTheOther(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("abaa")
		require.Equal(t, []int{1, 3, 4, 2}, ten(t, k))
		r.sendKeys("c" + strings.Repeat("a", 2*readAhead) + "dc")
		require.Equal(t, []int{5, 7 + 2*readAhead, 6 + 2*readAhead}, ten(t, k), "over several pages")
	})
}

func TestKeysTakeTurns(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aabc")
		ack(t, k, get(t, k, ReceiveRequest{})[0].Receipt)
		b := get(t, k, ReceiveRequest{})
		require.Equal(t, []int{3}, bodies(b))
		nackNow(t, k, b[0])
		r.sendKeys("d")
		require.Equal(t, []int{4, 2, 3, 5}, ten(t, k), "c has waited; d is newer than the turns of a and b")

		r.sendKeys("eef")
		ack(t, k, get(t, k, ReceiveRequest{KeepTurn: true})[0].Receipt)
		require.Equal(t, []int{7, 8}, ten(t, k), "e has kept its place")
	})
}

// One receive took a1 a2 a3, and a4 is stored. Each row also holds at a new home that knows the recorded leases.
func TestKeyBatchesAfterPartOfABatch(t *testing.T) {
	type step func(*testing.T, *Keeper, []Delivery)
	extended := func(i int) step {
		return func(t *testing.T, k *Keeper, ds []Delivery) {
			extendBy(t, k, ds[i], time.Hour)
			pass(10 * time.Second)
		}
	}
	released := func(from, to int) step {
		return func(t *testing.T, k *Keeper, ds []Delivery) {
			codes(t)(k.Release(within(time.Second), "g", receipts(ds[from:to]...)))
		}
	}
	for name, row := range map[string]struct {
		then step
		want []int
	}{
		"a1 acked":        {func(t *testing.T, k *Keeper, ds []Delivery) { ack(t, k, ds[0].Receipt) }, nil},
		"all acked":       {func(t *testing.T, k *Keeper, ds []Delivery) { ack(t, k, receipts(ds...)...) }, []int{4}},
		"a1 nacked":       {func(t *testing.T, k *Keeper, ds []Delivery) { nackNow(t, k, ds[0]) }, []int{1}},
		"a2 nacked":       {func(t *testing.T, k *Keeper, ds []Delivery) { nackNow(t, k, ds[1]) }, nil},
		"a1 extended":     {extended(0), nil},
		"a2 extended":     {extended(1), []int{1}},
		"a3 extended":     {extended(2), []int{1, 2}},
		"all ran out":     {func(*testing.T, *Keeper, []Delivery) { pass(10 * time.Second) }, []int{1, 2, 3, 4}},
		"a1, a2 released": {released(0, 2), []int{1, 2}},
		"a2, a3 released": {released(1, 3), nil},
		"a1 rejected": {func(t *testing.T, k *Keeper, ds []Delivery) {
			codes(t)(k.Reject(within(time.Second), "g", []RejectItem{{Receipt: ds[0].Receipt}}))
		}, nil},
	} {
		for _, moved := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				bubble(t, 2, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
					r.create("g", r.replicas[0], inBatches)
					r.sendKeys("aaaa")
					next := r.replicas[1].open()
					row.then(t, k, get(t, k, ReceiveRequest{Max: 3}))
					if moved {
						require.NoError(t, k.Move(within(time.Minute), "g", 2))
						k = next
					}
					require.Equal(t, row.want, ten(t, k))
				})
			})
		}
	}
}

// The lease of a3 runs out at a new home before the scan has met a1 and a2.
func TestRecordedLeaseDoesNotPassUnreadMessages(t *testing.T) {
	bubble(t, 2, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aaa")
		ds := get(t, k, ReceiveRequest{Max: 3})
		extendBy(t, k, ds[2], time.Minute)
		k = failOver(r, id)
		extendBy(t, k, ds[2], time.Second)
		pass(time.Minute)
		require.Equal(t, []int{1, 2, 3}, ten(t, k))
	})
}

func TestHeadWaitsForFailuresThatAreBeingRecorded(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aaa")
		ds := get(t, k, ReceiveRequest{Max: 3})
		extendBy(t, k, ds[0], 10*time.Second-30*time.Millisecond)
		pass(5 * time.Second)
		r.setDelay(100 * time.Millisecond) // so the failures go in two commands
		require.Equal(t, []int{1, 2, 3}, bodies(get(t, k, ReceiveRequest{Max: 10, Wait: MaxWait})))
	})
}

func TestKeyBatchEndsAtADelayedMessage(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("a")
		r.send(1, func(m *queue.Message) { m.Key, m.VisibleAt = []byte("a"), r.stamp()+1000 })
		r.sendKeys("a")
		ds := get(t, k, ReceiveRequest{Max: 10})
		require.Equal(t, []int{1}, bodies(ds))
		ack(t, k, ds[0].Receipt)
		require.Empty(t, ten(t, k))
		pass(time.Second)
		require.Equal(t, []int{2, 3}, ten(t, k))
	})
}

func TestSpentKeyBatchDiesTogether(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		c := lastTry
		c.KeyBatches = true
		r.create("g", r.replicas[0], c)
		r.sendKeys("aaab")
		get(t, k, ReceiveRequest{Max: 2})
		pass(time.Second)
		require.Equal(t, []int{4}, ten(t, k), "a3 goes only after the dead letters")
		require.Equal(t, []int{1, 2}, r.dead())
		require.Equal(t, []int{3}, ten(t, k))
	})
}

func TestClaimTakesAKeyFromItsHeadOn(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aaa")
		ds := get(t, k, ReceiveRequest{Max: 3, Consumer: "x"})
		claim := func() []int {
			got, err := k.ClaimIdle(within(time.Second), "g", ClaimRequest{Consumer: "y", MinIdle: time.Second, Max: 2})
			require.NoError(t, err)
			return bodies(got.Deliveries)
		}
		pass(2 * time.Second)
		extendBy(t, k, ds[0], time.Minute)
		require.Empty(t, claim(), "a1 is not idle")
		pass(2 * time.Second)
		require.Equal(t, []int{1, 2}, claim())
	})
}

// Once the option is off, no message goes while another one of its key is out (G6).
func TestKeyBatchesSwitchedOffAndOn(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aaaa")
		ds := get(t, k, ReceiveRequest{Max: 3})
		nackNow(t, k, ds[0])
		off := inBatches
		off.KeyBatches = false
		r.configure(off)
		require.Empty(t, ten(t, k))
		ack(t, k, ds[1].Receipt, ds[2].Receipt)
		ds = get(t, k, ReceiveRequest{Max: 10})
		require.Equal(t, []int{1}, bodies(ds))
		r.configure(inBatches)
		nackNow(t, k, ds[0])
		require.Equal(t, []int{1, 4}, ten(t, k))
	})
}

func TestMaxPerKeyLeavesRoomForOtherKeys(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aaa---bbbc")
		require.Equal(t, []int{1, 2, 4, 5, 6, 7, 8, 10}, bodies(get(t, k, ReceiveRequest{Max: 10, MaxPerKey: 2})))
	})
}

func TestAcksOfOneCallShareACommand(t *testing.T) {
	var b batcher
	for _, n := range []int{600, 600, 300, queue.MaxHousekeeping + 1} {
		c := newCall(n)
		for i := range n {
			o := &op{}
			o.join(ref{c, i})
			b.add(o, 0)
		}
	}
	for _, want := range []int{600, 900, queue.MaxHousekeeping, 1} {
		require.Len(t, b.take(0).ops, want)
	}
}
