package home

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
)

var fairBacklog = flag.Int("fair", 0, "measure a fair group behind so many messages of a noisy key")

// soloShard is the real state machine on disk. Its commits need no quorum.
type soloShard struct {
	t      *testing.T
	mu     sync.Mutex
	state  machineState
	keeper *Keeper
}

func wallStamp() queue.Stamp { return queue.Stamp(time.Now().UnixMilli()) }

func newSoloShard(t *testing.T, c queue.GroupConfig) *soloShard {
	st, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	s := &soloShard{t: t, state: machineState{queuetest.Open(t, st, 1), t}}
	c.EnsureDefaults()
	s.do(&queue.Retention{Stamp: wallStamp(), FormatLevel: queue.LevelLimits, Binding: true})
	s.do(&queue.Group{Stamp: wallStamp(), Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: c})
	return s
}

func (s *soloShard) do(c queue.Command) queue.Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	res, applied := s.state.apply(s.state.Meta().Applied+1, c)
	if s.keeper != nil {
		s.keeper.Applied(applied)
	}
	return res
}

// publish stores n messages of 256 bytes.
func (s *soloShard) publish(n int, key func(int) string) {
	body := make([]byte, 256)
	for ; n > 0; n -= 1000 {
		messages := make([]queue.Message, min(n, 1000))
		for i := range messages {
			messages[i] = queue.Message{Key: []byte(key(i)), Body: body}
		}
		s.do(&queue.Enqueue{Stamp: wallStamp(), Publishes: []queue.Publish{{Messages: messages}}})
	}
}

// serve starts a home that has seen nothing of the group, and returns when its first delivery has come.
func (s *soloShard) serve() *Keeper {
	start := time.Now()
	k, err := NewKeeper(Options{
		Shard: 1, Self: 1, Reader: s.state, ReadIndex: func(context.Context) error { return nil },
		Propose: func(_ context.Context, c queue.Command) (queue.Result, error) { return s.do(c), nil },
		Stamp:   wallStamp, Boot: func() time.Duration { return time.Since(start) }, ReceiptKey: goldenSecret,
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, k.Close(context.Background())) })
	s.mu.Lock()
	s.keeper = k
	s.mu.Unlock()
	ack(s.t, k, get(s.t, k, ReceiveRequest{Wait: MaxWait})[0].Receipt)
	return k
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// every calls f at an interval until ctx ends.
func every(ctx context.Context, d time.Duration, f func()) {
	for tick := time.Tick(d); ctx.Err() == nil; <-tick {
		f()
	}
}

// A new home finds the backlog; waits count from its first delivery. For 10 s the noisy key gets 5,000 more messages a
// second, ten quiet keys get ten each, and eight consumers take up to 4,000 in all.
func TestFairCost(t *testing.T) {
	if *fairBacklog == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-fair`")
	}
	noisy, quiet := func(int) string { return "noisy" }, func(i int) string { return fmt.Sprint("quiet", i) }
	s := newSoloShard(t, fair)
	s.publish(*fairBacklog, noisy)
	s.publish(1, func(int) string { return "buried" })
	s.publish(10*newestSpan, noisy)
	s.publish(10, quiet)
	before := liveHeap()
	k := s.serve()
	began := wallStamp()

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var running sync.WaitGroup
	var sent atomic.Int64
	sent.Store(10)
	waits := make(chan queue.Stamp, 2000)
	running.Go(func() { every(ctx, 20*time.Millisecond, func() { s.publish(100, noisy) }) })
	running.Go(func() { every(ctx, 100*time.Millisecond, func() { s.publish(10, quiet); sent.Add(10) }) })
	consume := func() {
		ds, err := k.Receive(t.Context(), "g", ReceiveRequest{Max: 10, Wait: time.Second})
		assert.NoError(t, err)
		for _, d := range ds {
			switch wait := wallStamp() - max(d.Message.Stamp, began); string(d.Message.Key) {
			case "noisy":
			case "buried":
				t.Logf("the new home has crossed the backlog after %d ms", wait)
			default:
				waits <- wait
			}
		}
		_, err = k.Ack(t.Context(), "g", receipts(ds...))
		assert.NoError(t, err)
	}
	for range 8 {
		running.Go(func() { every(ctx, 20*time.Millisecond, consume) })
	}
	running.Wait()
	for len(waits) < int(sent.Load()) {
		consume()
	}
	close(waits)
	var ms []queue.Stamp
	for w := range waits {
		ms = append(ms, w)
	}
	slices.Sort(ms)
	t.Logf("%d quiet messages behind %d noisy ones waited: P50 %d ms, P99 %d ms, most %d ms (target: P99 1,000 ms)",
		len(ms), *fairBacklog, ms[len(ms)/2], ms[len(ms)*99/100], ms[len(ms)-1])
	serving := liveHeap()
	require.NoError(t, k.Close(t.Context()))
	t.Logf("the home held %.2f MiB (target: 64 MiB); the heap with the store's buffers changed by %+.1f MiB",
		serving-liveHeap(), serving-before)
}

// The rate of one consumer that drains a backlog, with and without the option: the best of three turns.
func TestFairCostOfADrain(t *testing.T) {
	if *fairBacklog == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-fair`")
	}
	for _, keys := range []int{0, 1, 5, 1000} {
		var rates [2]float64
		for turn := range 6 {
			t.Run(fmt.Sprint(keys, "/", turn), func(t *testing.T) {
				rates[turn%2] = max(rates[turn%2], drainRate(t, queue.GroupConfig{Fair: turn%2 == 1}, keys))
			})
		}
		t.Logf("%4d keys: %.0f messages/s, fair %.0f (%.0f %%)", keys, rates[0], rates[1], 100*rates[1]/rates[0])
	}
}

func drainRate(t *testing.T, c queue.GroupConfig, keys int) float64 {
	s, n := newSoloShard(t, c), *fairBacklog/10
	s.publish(n, func(i int) string {
		if keys == 0 {
			return ""
		}
		return fmt.Sprint(i % keys)
	})
	k, began := s.serve(), time.Now()
	for left := n - 1; left > 0; {
		ds := get(t, k, ReceiveRequest{Max: 100, Wait: time.Second})
		ack(t, k, receipts(ds...)...)
		left -= len(ds)
	}
	return float64(n) / time.Since(began).Seconds()
}

// The live heap of a home that has crossed the backlogs of closed keys.
func TestSlowKeyMemory(t *testing.T) {
	if *fairBacklog == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-dispatch`")
	}
	for _, keys := range []int{1, 1000} {
		bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
			s := newSoloShard(t, perKey(1, time.Hour))
			o.EnsureDefaults()
			s.do(&queue.Retention{Stamp: wallStamp(), Options: &o})
			s.publish(*fairBacklog, func(i int) string { return fmt.Sprint("slow", i%keys) })
			s.publish(1, func(int) string { return "last" })
			k := s.serve()
			for len(get(t, k, ReceiveRequest{Max: MaxReceive, Wait: 3 * time.Second})) > 0 {
			}
			require.EqualValues(t, keys+1, k.Stats()[0].Handed)
			serving := liveHeap()
			require.NoError(t, k.Close(t.Context()))
			t.Logf("behind %d messages of %d keys the home held %.2f MiB (target: 64 MiB)",
				*fairBacklog, keys, serving-liveHeap())
		})
	}
}
