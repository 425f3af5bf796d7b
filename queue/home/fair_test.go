package home

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

var fair = queue.GroupConfig{Fair: true, DelaysMs: []uint64{0}}

// keysOf spells the keys of deliveries as sendKeys does.
func keysOf(ds []Delivery) (keys string) {
	for _, d := range ds {
		keys += (string(d.Message.Key) + "-")[:1]
	}
	return keys
}

// onlyLedger checks the ledger of the keeper's one group, and returns its weight.
func onlyLedger(t *testing.T, k *Keeper) int {
	g := k.list(nil)[0]
	g.mu.Lock()
	defer g.mu.Unlock()
	require.NoError(t, g.led.Check())
	return g.led.weight()
}

// drainKeys receives and acks everything, n at a time.
func drainKeys(t *testing.T, k *Keeper, n int) (keys string) {
	for ds := get(t, k, ReceiveRequest{Max: n}); len(ds) > 0; ds = get(t, k, ReceiveRequest{Max: n}) {
		keys += keysOf(ds)
		ack(t, k, receipts(ds...)...)
	}
	return keys
}

// A home finds quiet keys behind more messages than it may track, also while the noisy key goes on.
func TestFairBehindALongBacklog(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.sendKeys(strings.Repeat("n", lookAhead+1000) + "abcdefghi-" + strings.Repeat("n", 2*newestSpan) + "xy")
		require.Equal(t, "nnnxynnnnn", keysOf(get(t, k, ReceiveRequest{Max: 10})), "the newest are read first")
		synctest.Wait()
		require.Equal(t, "abcdefghi-", keysOf(get(t, k, ReceiveRequest{Max: 10})))
		require.Equal(t, []int{9, 10}, bodies(get(t, k, ReceiveRequest{Max: 2})), "the noisy key gets the rest")
		r.sendKeys(strings.Repeat("n", 1000) + "a" + strings.Repeat("n", 500) + "b")
		require.Equal(t, "abn", keysOf(get(t, k, ReceiveRequest{Max: 3})))
		require.Less(t, onlyLedger(t, k), 2*readAhead)
		require.Equal(t, 1, k.Stats()[0].NoisyKeys)
	})
}

func TestFairAmongNoisyKeys(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.sendKeys(strings.Repeat("a", 600))
		get(t, k, ReceiveRequest{Max: 8})
		r.sendKeys(strings.Repeat("b", 600))
		require.Equal(t, "bbbbbbbbabab", keysOf(get(t, k, ReceiveRequest{Max: 12})), "the fewest in flight first")
		require.Len(t, drainKeys(t, k, 100), 1200-20)
		require.Zero(t, k.Stats()[0].NoisyKeys)
	})
}

// The consumer holds nothing when it asks, so only the recent hand-outs tell that a key is noisy.
func TestFairWithOneMessageAtATimeStarvesNobody(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.sendKeys(strings.Repeat("n", 10) + strings.Repeat("-", 2*noisyAfter+1))
		turn := strings.Repeat("-", noisyAfter) + "n"
		require.Equal(t, "nnn"+turn+turn+"-nnnnn", drainKeys(t, k, 1))
	})
}

func TestFairSetsAsideRetriesAndDelayedMessages(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.send(600, func(m *queue.Message) { m.Key, m.VisibleAt = []byte("n"), r.stamp()+1000 })
		r.send(1, func(m *queue.Message) { m.Key, m.VisibleAt = []byte("a"), r.stamp()+1000 })
		pass(time.Second)
		require.Equal(t, "nnnan", keysOf(get(t, k, ReceiveRequest{Max: 5})))
		get(t, k, ReceiveRequest{Max: 100, HasLease: true})
		pass(time.Second)
		r.sendKeys("b")
		require.Equal(t, "bn", keysOf(get(t, k, ReceiveRequest{Max: 2})))
		onlyLedger(t, k)
	})
}

func TestFairLosesNothingThatWasSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*fakeRaft, *Keeper)
		left int
	}{
		"switched off": {func(r *fakeRaft, _ *Keeper) { r.configure(queue.GroupConfig{}) }, 1990},
		"purged": {func(r *fakeRaft, _ *Keeper) {
			r.must(&queue.Retention{Stamp: r.stamp(), PurgeTo: 1900})
		}, 100},
		"shed": {func(_ *fakeRaft, k *Keeper) {
			g := k.list(nil)[0]
			g.mu.Lock()
			defer g.mu.Unlock()
			g.led.shed()
		}, 1990},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				r.create("g", r.replicas[0], queue.GroupConfig{})
				r.sendKeys(strings.Repeat("aab", 600) + strings.Repeat("a", 200))
				get(t, k, ReceiveRequest{Max: 2})
				r.configure(fair)
				get(t, k, ReceiveRequest{Max: 8})
				synctest.Wait()
				c.then(r, k)
				onlyLedger(t, k)
				require.Len(t, drainKeys(t, k, 100), c.left)
				onlyLedger(t, k)
			})
		})
	}
}

func TestFairReadsNoFurtherWithoutKeys(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.send(10 * readAhead)
		require.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, ten(t, k))
		synctest.Wait()
		require.Equal(t, readAhead, onlyLedger(t, k))
	})
}

func TestStateTellsKeysToAFairGroupOnly(t *testing.T) {
	m := queuetest.New(t)
	m.Do(&queue.Retention{Stamp: 1, FormatLevel: queue.LevelDispatch, Binding: true})
	for i, name := range []string{"plain", "fair"} {
		c := queue.GroupConfig{Fair: i == 1}
		c.EnsureDefaults()
		m.Do(&queue.Group{
			Stamp: 1, Op: queue.GroupCreate, OperationID: uint64(i + 1), Name: name, FirstHome: 1, Config: c})
	}
	m.Do(&queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{{Messages: []queue.Message{{Key: []byte("k")}}}}})
	for id, want := range map[queue.GroupID]string{1: "", 2: "k"} {
		page, _, err := m.Undelayed(id, 0, 1)
		require.NoError(t, err)
		require.Equal(t, want, string(page[0].Key))
	}
}

func TestBacklogAgainstAList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b backlog
		var want []queue.Address
		last := queue.Address(1 << 30)
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				gaps := rapid.SliceOf(rapid.SampledFrom([]int{1, 1, 1, 2, 300, 0, -1, -300}))
				for _, gap := range gaps.Draw(t, "gaps") {
					last += queue.Address(gap)
					b.push(last)
					want = append(want, last)
				}
			},
			"skip": func(t *rapid.T) {
				n := rapid.IntRange(0, 20).Draw(t, "n")
				b.skip(n)
				want = want[min(n, len(want)):]
			},
			"": func(t *rapid.T) {
				require.True(t, slices.Equal(want, b.peek(nil, len(want)+1)))
				require.Equal(t, len(want), b.count())
				if len(want) > 0 {
					require.Equal(t, slices.Min(want), b.least())
				}
			},
		})
	})
}
