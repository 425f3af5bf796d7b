package nodetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/client"
)

func TestCloseLeavesNothing(t *testing.T) { fleettest.Run(t, testCloseLeavesNothing) }

func testCloseLeavesNothing(t *testing.T) {
	r := newRig(t, New, client.QueueSpec{}, client.GroupSpec{})
	var atTheEnd error
	r.Go(func(ctx context.Context) error {
		<-ctx.Done()
		_, atTheEnd = r.Client.Publish(context.Background(), "q", client.Message{})
		return ctx.Err()
	})
	require.NoError(t, r.Close())
	require.NoError(t, atTheEnd, "a worker ends before the host")
	require.NoDirExists(t, r.dir)
	for _, addr := range []string{r.Addr, r.specs[0].Raft, r.specs[0].Peer} {
		l, err := network.Listen(addr)
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
}

func TestMistakesAreNamed(t *testing.T) {
	withMessage := func(h *Fleet) {
		ctx := h.t.Context()
		_ = h.Client.EnsureQueue(ctx, "q", client.QueueSpec{})
		_ = h.Client.EnsureGroup(ctx, "q", "g", client.GroupSpec{})
		_, _ = h.Client.Publish(ctx, "q", client.Message{})
		h.patience = time.Second
	}
	for want, mistake := range map[string]func(*Fleet){
		"Advance(-1s): the clock cannot move back":  func(h *Fleet) { h.Advance(-time.Second) },
		"more than ten years":                       func(h *Fleet) { h.Advance(1<<63 - 1) },
		"Stop(2): no such host":                     func(h *Fleet) { h.Stop(2) },
		"Start(1): the host runs already":           func(h *Fleet) { h.Start(1) },
		"Kill(1): the host is stopped already":      func(h *Fleet) { h.Stop(1); h.Kill(1) },
		"Start(1): the fleet is closed":             func(h *Fleet) { _ = h.Close(); h.Start(1) },
		"messages are ready, and no consumer takes": func(h *Fleet) { withMessage(h); h.WaitIdle("q", "g") },
		`WaitIdle("q", ""): a worker has failed: no database`: func(h *Fleet) {
			h.Go(func(context.Context) error { return errors.New("no database") })
			h.WaitIdle("q", "")
		},
	} {
		fleettest.Case(t, want, func(t *testing.T) {
			require.Contains(t, runDoomed(t, func(t testing.TB) { mistake(New(t)) }), want)
		})
	}
}

func TestOnlyAFailedTestShowsTheLog(t *testing.T) {
	fleettest.Run(t, testOnlyAFailedTestShowsTheLog)
}

func testOnlyAFailedTestShowsTheLog(t *testing.T) {
	require.Empty(t, runDoomed(t, func(t testing.TB) { New(t).log.Warn("look") }))
	said := runDoomed(t, func(t testing.TB) {
		log := New(t).log
		log.Warn("old")
		for range keptLines {
			log.Warn("look")
		}
		t.Error("failed")
	})
	require.Contains(t, said, "look")
	require.NotContains(t, said, "old")
}

func TestWithoutATestAMistakePanics(t *testing.T) {
	require.PanicsWithError(t, "nodetest: Advance(-1ns): the clock cannot move back", func() { new(Fleet).Advance(-1) })
}

func BenchmarkStartAndClose(b *testing.B) {
	for name, o := range map[string]Options{"single": {}, "fleet": {Replicated: true}} {
		b.Run(name, func(b *testing.B) {
			var start, queue, month, end time.Duration
			lap := func(sum *time.Duration, do func()) {
				began := time.Now()
				do()
				*sum += time.Since(began)
			}
			for b.Loop() {
				var f *Fleet
				var err error
				lap(&start, func() { f, err = Open(o) })
				require.NoError(b, err)
				lap(&queue, func() {
					require.NoError(b, f.Client.EnsureQueue(b.Context(), "q", client.QueueSpec{}))
					require.NoError(b, f.Client.EnsureGroup(b.Context(), "q", "g", client.GroupSpec{}))
				})
				lap(&month, func() { f.Advance(30 * day) })
				lap(&end, func() { require.NoError(b, f.Close()) })
			}
			sums := map[string]time.Duration{"start": start, "queue": queue, "month": month, "close": end}
			for unit, sum := range sums {
				b.ReportMetric(float64(sum.Milliseconds())/float64(b.N), unit+"-ms")
			}
		})
	}
}
