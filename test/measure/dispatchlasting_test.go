//go:build linux

package measure

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// twoOfEachKey puts the two messages of a key side by side, so that every first message lies behind waiting ones.
func twoOfEachKey(i int) client.Message { return client.Message{Key: fmt.Append(nil, i/2)} }

// liveMiB is a host's Go heap after a collection.
func liveMiB(t *testing.T, h *rig.Host) float64 {
	for range 2 { // The second one empties the pools.
		_, err := heapOf(h)
		require.NoError(t, err)
	}
	return h.Series("go_memstats_heap_alloc_bytes") / (1 << 20)
}

func TestDispatchMailing(t *testing.T) {
	inBothOrders(t, func(f dispatchFleet, q client.QueueSpec) {
		t, keys := f.T, *dispatchBacklog
		f.create("q", q, client.GroupSpec{RatePerKey: client.Rate{Count: 1, Period: time.Hour}})
		f.fill("q", 2*keys, twoOfEachKey)
		f.AwaitCalm()
		home := f.HomeHost("q", "g")
		before, began := liveMiB(t, home), time.Now()
		var firsts, seconds atomic.Int64
		came := make(chan uint64, 16)
		defer f.consume("q", "g", 8, func(d *client.Delivery) {
			switch {
			case d.Address > uint64(2*keys):
				came <- d.Address
			case d.Address%2 == 1:
				firsts.Add(1)
			default:
				seconds.Add(1)
			}
		})()
		peak := before
		for tenth := 1; tenth <= 10; tenth++ {
			require.Eventually(t, func() bool {
				g, err := f.Group("q", "g")
				return err == nil && g.Unfinished <= uint64(2*keys-tenth*keys/10)
			}, 5*time.Minute, time.Second)
			peak = max(peak, liveMiB(t, home))
		}
		took := time.Since(began)
		newKey := func(n int) time.Duration {
			began := time.Now()
			sent, err := f.c.Publish(t.Context(), "q", client.Message{Key: fmt.Append(nil, "new", n)})
			for require.NoError(t, err); <-came != sent[0].Address; {
			}
			return time.Since(began).Round(100 * time.Microsecond)
		}
		var slowest time.Duration
		for n := range 100 {
			slowest = max(slowest, newKey(n))
		}
		t.Logf("%d first messages of %d keys at 1/1h came in %v", firsts.Load(), keys, took.Round(time.Second))
		t.Logf("the slowest of 100 new keys then took %v (target: 1 s)", slowest)
		require.Same(t, home, f.HomeHost("q", "g"))
		t.Logf("the live heap of the home's host grew by at most %.0f MiB (target: 128 MiB)", peak-before)
		f.killHome("q", func() { t.Logf("a new home's first delivery came %v after the kill", newKey(-1)) })
		require.Zero(t, seconds.Load(), "second messages")
	})
}

// calledService notes which messages of each key it has got, and whether the ack of one was confirmed.
type calledService struct {
	mu        sync.Mutex
	got       map[string]map[uint64]bool
	confirmed map[string]bool
}

func (s *calledService) call(d *client.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.got[string(d.Key)] == nil {
		s.got[string(d.Key)] = map[uint64]bool{}
	}
	s.got[string(d.Key)][d.Address] = true
}

func (s *calledService) settled(d *client.Delivery, result client.Settled) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if result.Err == nil {
		s.confirmed[string(d.Key)] = true
	}
}

func (s *calledService) keys() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

// A part of the keys is published before each kill or restart, which comes while that part is being consumed.
func TestDispatchLimitsOutliveTheirHomes(t *testing.T) {
	const keys, kills, parts = 10_000, 10, 13
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{}, client.GroupSpec{RatePerKey: client.Rate{Count: 1, Period: 24 * time.Hour}})
	f.create("held", client.QueueSpec{Partitions: 4}, client.GroupSpec{Fair: true})
	f.group("held", "whole", client.GroupSpec{})
	var freed atomic.Int64
	f.fill("held", 50, func(int) client.Message { return client.Message{Key: []byte("held")} })
	for group, o := range map[string]client.ReleaseOptions{
		"g": {Delay: time.Hour, Hold: client.ScopeKey}, "whole": {Delay: time.Hour, Hold: client.ScopeGroup},
	} {
		var ds []*client.Delivery
		for len(ds) == 0 {
			var err error
			ds, err = f.c.Receive(t.Context(), "held", group, client.ReceiveOptions{Max: 1})
			require.NoError(t, err)
		}
		_, err := f.c.ReleaseWith(t.Context(), "held", group, o, ds[0].Receipt)
		require.NoError(t, err)
		defer f.consume("held", group, 1, func(d *client.Delivery) {
			if group == "whole" || string(d.Key) == "held" {
				freed.Add(1)
			}
		})()
	}
	f.fill("held", 50, twoOfEachKey)

	service := calledService{got: map[string]map[uint64]bool{}, confirmed: map[string]bool{}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var consumer sync.WaitGroup
	consumer.Go(func() {
		assert.NoError(t, f.c.Consume(ctx, "q", "g", func(_ context.Context, d *client.Delivery) error {
			<-time.After(5 * time.Millisecond) // the service's latency
			service.call(d)
			return nil
		}, client.ConsumeOptions{Concurrency: 8, OnSettled: service.settled}))
	})
	awaitKeys := func(n int) {
		require.Eventually(t, func() bool { return service.keys() >= n }, 2*time.Minute, time.Millisecond)
	}
	for part := range parts {
		from, to := part*keys/parts, (part+1)*keys/parts
		f.fill("q", 2*(to-from), func(i int) client.Message { return twoOfEachKey(2*from + i) })
		if awaitKeys((from + to) / 2); part < kills {
			f.killHome("q", func() { awaitKeys(to) })
			continue
		}
		h := f.Hosts[part-kills]
		h.Stop()
		h.Start()
		h.AwaitReady()
		f.AwaitTwoCopies("q")
	}
	awaitKeys(keys)
	f.AwaitCalm()
	stop()
	consumer.Wait()
	twice := 0
	for key := range service.confirmed {
		twice += len(service.got[key]) - 1
	}
	t.Logf("1/1d over %d kills and a rolling restart: %d of %d keys with a confirmed ack got a second message, and "+
		"%d messages on hold came (targets: 0)", kills, twice, len(service.confirmed), freed.Load())
	require.Zero(t, int64(twice)+freed.Load())
}
