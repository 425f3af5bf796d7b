//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var dispatchBacklog = flag.Int("dispatch", 0, "measure dispatch behind so many messages")

// dispatchFleet is two full hosts and a witness. Bodies have 256 bytes.
type dispatchFleet struct {
	*rig.Fleet
	c *client.Client
}

func newDispatchFleet(t *testing.T) dispatchFleet {
	if *dispatchBacklog == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-dispatch`, or bench-filters, bench-schedules or bench-search")
	}
	f := rig.NewFleet(t, 2, 1)
	return dispatchFleet{f, f.Client(client.Options{})}
}

func (f dispatchFleet) create(name string, q client.QueueSpec, g client.GroupSpec) {
	err := f.c.EnsureQueue(f.T.Context(), name, q)
	require.NoError(f.T, err)
	f.group(name, "g", g)
}

func (f dispatchFleet) group(queue, name string, g client.GroupSpec) {
	err := f.c.EnsureGroup(f.T.Context(), queue, name, g)
	require.NoError(f.T, err)
}

func (f dispatchFleet) fill(queue string, n int, message func(i int) client.Message) {
	body := make([]byte, 256)
	for at := 0; at < n; at += 4000 {
		batch := make([]client.Message, min(n-at, 4000))
		for i := range batch {
			batch[i] = message(at + i)
			batch[i].Body = body
		}
		_, err := f.c.Publish(f.T.Context(), queue, batch...)
		require.NoError(f.T, err)
	}
}

// consume runs a consumer until stop is called.
func (f dispatchFleet) consume(queue, group string, handlers int, handle func(*client.Delivery)) (stop func()) {
	ctx, cancel := context.WithCancel(f.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		_ = f.c.Consume(ctx, queue, group, func(_ context.Context, d *client.Delivery) error {
			handle(d)
			return nil
		}, client.ConsumeOptions{Concurrency: handlers})
	})
	return func() { cancel(); running.Wait() }
}

// killHome kills a group's home, calls meanwhile, and starts the host again.
func (f dispatchFleet) killHome(queue string, meanwhile func()) {
	home := f.HomeHost(queue, "g")
	home.Kill()
	meanwhile()
	home.Start()
	home.AwaitReady()
	f.AwaitTwoCopies(queue)
}

func perSecond(n uint32) client.Rate { return client.Rate{Count: n, Period: time.Second} }

func inBothOrders(t *testing.T, run func(f dispatchFleet, q client.QueueSpec)) {
	t.Run("unordered", func(t *testing.T) { run(newDispatchFleet(t), client.QueueSpec{}) })
	t.Run("key order", func(t *testing.T) { run(newDispatchFleet(t), client.QueueSpec{KeyOrder: true}) })
}

// Twenty consumers of each of four queues at 100/1s, for the 60 s after the queue's first delivery.
func TestDispatchRate(t *testing.T) {
	f := newDispatchFleet(t)
	forwarded := f.Client(client.Options{Forward: true})
	var queues sync.WaitGroup
	for i, partitions := range []uint32{1, 4, 1, 4} {
		name, streams := fmt.Sprint("q", i), i < 2
		f.create(name, client.QueueSpec{Partitions: partitions}, client.GroupSpec{Rate: perSecond(100)})
		f.fill(name, 8000, func(i int) client.Message { return client.Message{Key: fmt.Append(nil, i)} })
		queues.Go(func() {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var got atomic.Int64
			begin := sync.OnceFunc(func() { time.AfterFunc(time.Minute, cancel) })
			count := func(*client.Delivery) {
				if begin(); ctx.Err() == nil {
					got.Add(1)
				}
			}
			var consumers sync.WaitGroup
			for range 20 {
				consumers.Go(func() {
					if streams {
						defer f.consume(name, "g", 1, count)()
						<-ctx.Done()
					}
					for ctx.Err() == nil {
						ds, _ := forwarded.Receive(ctx, name, "g", client.ReceiveOptions{})
						for _, d := range ds {
							count(d)
							_, _ = forwarded.Ack(ctx, name, "g", d.Receipt)
						}
					}
				})
			}
			consumers.Wait()
			t.Logf("%d partitions, %s: %d messages in 60 s (target: 5,700 to 6,010)",
				partitions, map[bool]string{true: "Consume", false: "forwarded Receive"}[streams], got.Load())
		})
	}
	queues.Wait()
}

func TestDispatchSlowRate(t *testing.T) {
	const kills = 3
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{Rate: client.Rate{Count: 1, Period: time.Hour, Burst: 100}})
	f.fill("q", 1000, func(int) client.Message { return client.Message{} })
	var got atomic.Int64
	defer f.consume("q", "g", 20, func(*client.Delivery) { got.Add(1) })()
	require.Eventually(t, func() bool {
		g, err := f.Group("q", "g")
		return err == nil && g.Unfinished == 900
	}, time.Minute, 10*time.Millisecond)
	for range kills {
		f.killHome("q", func() {})
	}
	began := time.Now()
	require.Eventually(t, func() bool { return f.Sleeping() >= 2 }, 2*time.Minute, 100*time.Millisecond)
	t.Logf("1/1h:100 over %d kills of the home: %d messages (target: 100); asleep %v after the last, with a "+
		"consumer waiting", kills, got.Load(), time.Since(began).Round(time.Second))
}

func TestDispatchSlowKey(t *testing.T) {
	inBothOrders(t, func(f dispatchFleet, q client.QueueSpec) {
		t := f.T
		f.create("q", q, client.GroupSpec{RatePerKey: perSecond(1)})
		f.fill("q", *dispatchBacklog, func(int) client.Message { return client.Message{Key: []byte("slow")} })
		f.AwaitCalm()
		came := make(chan string, 16)
		began := time.Now()
		defer f.consume("q", "g", 8, func(d *client.Delivery) {
			if string(d.Key) != "slow" {
				came <- string(d.Key)
			}
		})()
		serial := 0
		another := func() time.Duration {
			serial++
			key, sent := fmt.Sprint("other", serial), time.Now()
			_, err := f.c.Publish(t.Context(), "q", client.Message{Key: []byte(key), Body: make([]byte, 256)})
			for require.NoError(t, err); <-came != key; {
			}
			return time.Since(sent)
		}
		another()
		first := time.Since(began)
		waits := make([]time.Duration, 1000)
		for i := range waits {
			waits[i] = another()
		}
		slices.Sort(waits)
		t.Logf("behind %d messages at 1/1s, another key's first message came after %v; from publish to handler then: "+
			"P50 %v, P99 %v (target: 100 ms)", *dispatchBacklog, first.Round(time.Millisecond), waits[500], waits[990])
		f.killHome("q", func() {
			t.Logf("after a kill of the home: %v (target: 10 s)", another().Round(time.Millisecond))
		})
	})
}

// Each key's rate is taken between its first and its last delivery in 45 s.
func TestDispatchManyKeys(t *testing.T) {
	inBothOrders(t, func(f dispatchFleet, q client.QueueSpec) {
		const period, each = 10 * time.Second, 200
		keys := *dispatchBacklog / each
		f.create("q", q, client.GroupSpec{RatePerKey: client.Rate{Count: 1, Period: period}})
		f.fill("q", keys*each, func(i int) client.Message {
			if i < keys*each/2 { // Half of each key's messages lie side by side, and half in turns.
				return client.Message{Key: fmt.Append(nil, i/(each/2))}
			}
			return client.Message{Key: fmt.Append(nil, i%keys)}
		})
		f.AwaitCalm()
		var mu sync.Mutex
		times, began := map[string][]time.Duration{}, time.Now()
		stop := f.consume("q", "g", 20, func(d *client.Delivery) {
			mu.Lock()
			defer mu.Unlock()
			times[string(d.Key)] = append(times[string(d.Key)], time.Since(began))
		})
		<-time.After(45 * time.Second)
		stop()
		least, lastStart := 1.0, time.Duration(0)
		for _, at := range times {
			least = min(least, float64(time.Duration(len(at)-1)*period)/float64(max(at[len(at)-1]-at[0], 1)))
			lastStart = max(lastStart, at[0])
		}
		f.T.Logf("%d of %d keys were served, the last from %v on; the slowest got %.1f %% of 1/10s (target: 95 %%)",
			len(times), keys, lastStart.Round(time.Millisecond), 100*least)
	})
}

// drain returns the rate of one consumer, and how often a message came after one of a lower priority.
func (f dispatchFleet) drain(queue, group string, n int) (rate float64, inversions int) {
	done, last, began := make(chan struct{}), uint8(client.MaxPriority), time.Now()
	left := n
	defer f.consume(queue, group, 1, func(d *client.Delivery) {
		if d.Priority > last {
			inversions++
		}
		if last, left = d.Priority, left-1; left == 0 {
			close(done)
		}
	})()
	<-done
	return float64(n) / time.Since(began).Seconds(), inversions
}

// Groups drain the same backlogs in turns; the medians count.
func TestDispatchDrains(t *testing.T) {
	const rounds = 5
	f, n := newDispatchFleet(t), *dispatchBacklog/5
	never := client.GroupSpec{Rate: perSecond(1_000_000), RatePerKey: perSecond(1_000_000), MaxInFlightPerKey: 10_000}
	kinds := []struct {
		name, queue string
		group       client.GroupSpec
	}{
		{"plain", "plain", client.GroupSpec{}},
		{"a rate that never binds", "plain", client.GroupSpec{Rate: never.Rate}},
		{"three limits that never bind, 1,000 keys (target: 90 %)", "plain", never},
		{"ten random priorities (target: 60 %, no inversion)", "ranked", client.GroupSpec{}},
	}
	random := rand.New(rand.NewPCG(1, 1))
	for queue, priorities := range map[string]int{"plain": 1, "ranked": 10} {
		f.create(queue, client.QueueSpec{}, client.GroupSpec{}) // This group keeps the backlog.
		f.fill(queue, n, func(i int) client.Message {
			return client.Message{Key: fmt.Append(nil, i%1000), Priority: uint8(random.IntN(priorities))}
		})
	}
	f.AwaitCalm()
	rates, inversions := make([][]float64, len(kinds)), make([]int, len(kinds))
	for turn := range rounds * len(kinds) {
		i, group := turn%len(kinds), fmt.Sprint("g", turn)
		f.group(kinds[i].queue, group, kinds[i].group)
		_, err := f.c.MoveGroup(t.Context(), kinds[i].queue, group, f.LeaderHost(kinds[i].queue).ID)
		require.NoError(t, err)
		rate, inverted := f.drain(kinds[i].queue, group, n)
		rates[i], inversions[i] = append(rates[i], rate), inversions[i]+inverted
	}
	for i, kind := range kinds {
		slices.Sort(rates[i])
		t.Logf("%s: %.0f messages/s, %.0f %% of plain, %d inversions",
			kind.name, rates[i][rounds/2], 100*rates[i][rounds/2]/rates[0][rounds/2], inversions[i])
	}
}

// urgent publishes an urgent message, and returns how long the next receive takes, which must bring that message.
func (f dispatchFleet) urgent() time.Duration {
	sent, err := f.c.Publish(f.T.Context(), "q", client.Message{Priority: 9, Body: make([]byte, 256)})
	require.NoError(f.T, err)
	first, took := f.take(client.ReceiveOptions{Max: 10, MinIndex: sent[0].Index})
	assert.Equal(f.T, sent[0].Address, first, "the urgent message was not first")
	return took
}

// take receives until something comes, and acks that. It returns the first address, and how long the receives took.
func (f dispatchFleet) take(o client.ReceiveOptions) (first uint64, took time.Duration) {
	var ds []*client.Delivery
	for began := time.Now(); len(ds) == 0; took = time.Since(began) {
		var err error
		ds, err = f.c.Receive(f.T.Context(), "q", "g", o)
		require.NoError(f.T, err)
	}
	for _, d := range ds {
		_, err := f.c.Ack(f.T.Context(), "q", "g", d.Receipt)
		require.NoError(f.T, err)
	}
	return ds[0].Address, took
}

func (f dispatchFleet) slowestUrgent() (slowest time.Duration) {
	for range 50 {
		slowest = max(slowest, f.urgent())
	}
	return slowest.Round(100 * time.Microsecond)
}

func TestDispatchUrgent(t *testing.T) {
	for _, delayed := range []bool{false, true} {
		t.Run(map[bool]string{false: "new", true: "due at one moment"}[delayed], func(t *testing.T) {
			f := newDispatchFleet(t)
			f.create("q", client.QueueSpec{}, client.GroupSpec{})
			var due time.Time
			if delayed {
				due = time.Now().Add(10*time.Second + time.Duration(*dispatchBacklog)*40*time.Microsecond)
			}
			f.fill("q", *dispatchBacklog, func(int) client.Message { return client.Message{Due: due} })
			if delayed {
				f.dueWithThem(due)
			}
			f.AwaitCalm()
			f.take(client.ReceiveOptions{})
			t.Logf("behind %d messages, the slowest of 50 receives of an urgent message took %v (target: 50 ms)",
				*dispatchBacklog, f.slowestUrgent())
			f.killHome("q", func() {
				f.take(client.ReceiveOptions{})
				t.Logf("after a kill of the home, once deliveries had resumed: %v", f.slowestUrgent())
			})
		})
	}
}

// dueWithThem publishes an urgent message that is due with the backlog, and receives until it comes.
func (f dispatchFleet) dueWithThem(due time.Time) {
	sent, err := f.c.Publish(f.T.Context(), "q", client.Message{Priority: 9, Due: due})
	require.NoError(f.T, err)
	require.True(f.T, time.Now().Before(due), "the backlog was due before it was complete")
	for first := uint64(0); first != sent[0].Address; {
		first, _ = f.take(client.ReceiveOptions{})
	}
	f.T.Logf("an urgent message that was due with them came after %v (target: 2 s)",
		time.Since(due).Round(time.Millisecond))
}
