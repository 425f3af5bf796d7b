package client_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

var shortOfMemory = &code.Error{
	Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 100, Text: "host 1 is short of memory",
}

// usual has the default pauses, and draws the middle of each.
func usual(f *clienttest.Fleet) client.Options {
	return client.Options{Addrs: f.Addrs(), RefreshEvery: -1, Rand: func() float64 { return 0.5 }}
}

// refuse refuses the calls of some procedures while the returned flag is set.
func refuse(f *clienttest.Fleet, e *code.Error, procedures ...string) *atomic.Bool {
	on := new(atomic.Bool)
	on.Store(true)
	f.SetHook(func(c clienttest.Call) clienttest.Fate {
		if on.Load() && slices.Contains(procedures, c.Procedure) {
			return clienttest.Fate{Err: e}
		}
		return clienttest.Fate{}
	})
	return on
}

func TestRefusedBatchesAreRepeatedOneAtATime(t *testing.T) {
	for name, unordered := range map[string]bool{"ordered": false, "unordered": true} {
		fleettest.Case(t, name, func(t *testing.T) { testRefusedBatches(t, unordered) })
	}
}

func testRefusedBatches(t *testing.T, unordered bool) {
	const inFlight, repeats = 4, 6
	f := fleetWithQueue(t, 1)
	o := usual(f)
	o.Unordered, o.MaxBatchMessages, o.MaxBatchesInFlight = unordered, 1, inFlight
	c, ctx := open(t, o), within(t, time.Minute)
	_, err := c.Publish(ctx, "q", bodies(1)...)
	require.NoError(t, err)

	var mu sync.Mutex
	var seqs []uint64
	var times []time.Time
	f.SetHook(func(c clienttest.Call) clienttest.Fate {
		mu.Lock()
		defer mu.Unlock()
		if c.Procedure != "Publish" {
			return clienttest.Fate{}
		}
		seqs, times = append(seqs, c.Publish.Messages[0].Seq), append(times, time.Now())
		if len(seqs) <= inFlight+repeats {
			return clienttest.Fate{Err: shortOfMemory}
		}
		return clienttest.Fate{}
	})
	_, err = c.Publish(ctx, "q", bodies(inFlight)...)
	require.NoError(t, err)

	require.Equal(t, []uint64{2, 2, 2, 2, 2, 2, 2, 3, 4, 5}, seqs[inFlight:])
	for i, least := range []time.Duration{100, 100, 200, 400, 800, 1000, 1000} {
		before := times[0]
		if i > 0 {
			before = times[inFlight+i-1]
		}
		require.GreaterOrEqual(t, times[inFlight+i].Sub(before), least*time.Millisecond, "pause %d", i)
	}
}

func TestRefusedStreamsDoNotEndStreaming(t *testing.T) { fleettest.Run(t, testRefusedStreams) }

func testRefusedStreams(t *testing.T) {
	f := fleetWithQueue(t, 1)
	on := refuse(f, shortOfMemory, "PublishStream", "Publish")
	c, ctx := open(t, usual(f)), within(t, time.Minute)
	future := c.PublishAsync(ctx, "q", client.Message{})
	require.Eventually(t, func() bool { return f.Calls("PublishStream") >= 5 }, 20*time.Second, 10*time.Millisecond)
	on.Store(false)
	_, err := future.Wait(ctx)
	require.NoError(t, err)
}

// A host that is short of memory needs its consumers most.
func TestConsumerWorksWhileStreamsAndPublishesAreRefused(t *testing.T) {
	fleettest.Run(t, testConsumerWorksWhileRefused)
}

func testConsumerWorksWhileRefused(t *testing.T) {
	f := fleetWithQueue(t, 1)
	c := open(t, usual(f))
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	_, err := c.Publish(ctx, "q", bodies(5)...)
	require.NoError(t, err)
	on := refuse(f, shortOfMemory, "Consume", "PublishStream", "Publish")
	refused := c.PublishAsync(ctx, "q", client.Message{})
	ended := make(chan error, 1)
	go func() {
		handle := func(context.Context, *client.Delivery) error { return nil }
		ended <- c.Consume(ctx, "q", "g", handle, client.ConsumeOptions{})
	}()
	acked := func(n int) func() bool {
		return func() bool { _, acked := f.Outstanding("q", "g"); return acked == n }
	}
	require.Eventually(t, acked(5), 20*time.Second, 10*time.Millisecond)

	on.Store(false)
	streams := f.Calls("Consume")
	_, err = refused.Wait(ctx)
	require.NoError(t, err)
	require.Eventually(t, acked(6), time.Minute, 10*time.Millisecond)
	require.Eventually(t, func() bool { return f.Calls("Consume") > streams }, time.Minute, 10*time.Millisecond)
	stop()
	require.NoError(t, <-ended)
}

func TestDeadlineNamesTheLastRefusal(t *testing.T) {
	noFiles := code.New(code.Unavailable, "this host is at its limit of open files")
	for _, procedure := range []string{"LocateQueue", "Publish"} {
		fleettest.Case(t, procedure, func(t *testing.T) {
			f := fleetWithQueue(t, 1)
			refuse(f, noFiles, procedure)
			c := open(t, usual(f))
			first := c.PublishAsync(t.Context(), "q", client.Message{})

			_, err := c.Publish(within(t, 2*time.Second), "q", client.Message{})
			requireCode(t, err, code.DeadlineExceeded, code.EffectNone)
			require.ErrorContains(t, err, noFiles.Text)

			_, err = first.Wait(within(t, time.Millisecond))
			requireCode(t, err, code.QuorumLost, code.EffectMaybe)
			require.ErrorContains(t, err, noFiles.Text)
			require.ErrorContains(t, c.Flush(within(t, time.Millisecond)), noFiles.Text)
			f.SetHook(nil)
		})
	}
}

func TestRefusedLookUpIsRepeatedAfterAPause(t *testing.T) { fleettest.Run(t, testRefusedLookUp) }

func testRefusedLookUp(t *testing.T) {
	f := fleetWithQueue(t, 1)
	f.SetHook(func(c clienttest.Call) clienttest.Fate {
		if c.Procedure == "LocateQueue" && c.N <= 5 {
			return clienttest.Fate{Err: code.New(code.MutationFenced, "")} // A call does not repeat this by itself.
		}
		return clienttest.Fate{}
	})
	began := time.Now()
	_, err := open(t, usual(f)).Publish(within(t, time.Minute), "q", client.Message{})
	require.NoError(t, err)
	require.GreaterOrEqual(t, time.Since(began), (25+50+100+200+400)*time.Millisecond)
}

func TestReadOnlyHostIsLeftWithoutItsHint(t *testing.T) { fleettest.Run(t, testReadOnlyHostIsLeft) }

func testReadOnlyHostIsLeft(t *testing.T) {
	f := fleetWithQueue(t, 3)
	o := usual(f)
	o.Addrs = o.Addrs[:2]
	c := open(t, o)
	_, err := c.Publish(within(t, time.Minute), "q", client.Message{})
	require.NoError(t, err)
	cutOff := &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, LeaderAPI: f.Addr(3)}
	var hinted atomic.Bool
	f.SetLeader(2)
	f.SetHook(func(c clienttest.Call) clienttest.Fate {
		if c.Host == 3 {
			hinted.Store(true)
		} else if c.Host == 1 && c.Procedure == "Publish" {
			return clienttest.Fate{Err: cutOff}
		}
		return clienttest.Fate{}
	})
	_, err = c.Publish(within(t, time.Minute), "q", client.Message{})
	require.NoError(t, err)
	require.False(t, hinted.Load(), "the named host may hang, and make the outcome unknown")
}
