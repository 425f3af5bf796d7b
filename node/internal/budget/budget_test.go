package budget

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// The pools of these tests have a share of 160, and floors of 10 for a tenant and for a queue.
const size, share = 640, 160

func of(tenant string) Key { return Key{Tenant: tenant} }

func wait(ctx context.Context, p *Pool, key Key, bytes, parked int) chan bool {
	got := make(chan bool, 1)
	go func() { got <- p.Take(ctx, key, bytes, parked, Patience{Stall: time.Second, Total: 5 * time.Second}) }()
	synctest.Wait()
	return got
}

func TestShareKeepsRoomForBegunWork(t *testing.T) {
	p, a := NewPool(size, share), of("a")
	require.True(t, p.TryTake(a, 120))
	require.False(t, p.TryTake(a, 1))
	require.True(t, p.Grow(a, 40))
	require.False(t, p.Grow(a, 1))
	p.Return(a, 160)
	require.Empty(t, p.Usage())
}

func TestFullPoolGivesFloorsAndServesTheModestFirst(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := NewPool(size, share)
		for _, tenant := range "abcdefgh" {
			require.True(t, p.TryTake(of(string(tenant)), 80))
		}
		greedy, modest := wait(t.Context(), p, of("a"), 20, 0), wait(t.Context(), p, of("modest"), 60, 0)
		require.True(t, p.TryTake(of("quiet"), 10))
		require.False(t, p.TryTake(of("quiet"), 1))
		p.Return(of("b"), 40)
		require.False(t, p.TryTake(of("b"), 20), "freed bytes are saved up for the tenant that holds least")
		p.Return(of("c"), 30)
		require.True(t, <-modest)
		require.False(t, <-greedy)
		require.Empty(t, p.lines)
	})
}

func TestLineIsOrderedAndBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, began, a := NewPool(size, share), time.Now(), of("a")
		require.True(t, p.TryTake(a, 100))
		ctx, leave := context.WithCancel(t.Context())
		large, small := wait(ctx, p, a, 100, 80), wait(t.Context(), p, a, 1, 80)
		require.Empty(t, small, "small requests would starve the large one")
		require.False(t, p.TryTake(a, 1))
		require.False(t, <-wait(t.Context(), p, a, 1, 1))
		require.True(t, p.TryTake(of("b"), 160))
		leave()
		require.False(t, <-large)
		require.True(t, <-small)
		require.Zero(t, time.Since(began))
		require.Zero(t, p.all.parked)
	})
}

func TestQuietQueueIsServedBesideABusyOne(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, busy, quiet := NewPool(share, share), Key{"t", "busy"}, Key{"t", "quiet"}
		require.True(t, p.TryTake(busy, 120))
		p.Force(busy, 200)
		waiter := wait(t.Context(), p, busy, 30, share)
		require.Equal(t, 10, p.Free(quiet))
		require.True(t, p.TryTake(quiet, 40))
		require.False(t, p.Borrow(Key{"t", "third"}, 1))
		require.True(t, p.IsShort(busy))
		require.False(t, p.IsShort(Key{"t", "third"}))

		second := wait(t.Context(), p, quiet, 30, 30)
		p.Return(busy, 270)
		require.True(t, <-second, "the queue that holds least goes first, although it came later")
		require.Empty(t, waiter)
		p.Return(quiet, 70)
		require.True(t, <-waiter)
	})
}

func TestWaiterStaysWhileTheLineMoves(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, a := NewPool(size, share), of("a")
		require.True(t, p.TryTake(a, 120))
		var line []chan bool
		for range 8 {
			line = append(line, wait(t.Context(), p, a, 120, 0))
		}
		for _, next := range line[:5] {
			time.Sleep(900 * time.Millisecond)
			p.Return(a, 120)
			require.True(t, <-next)
		}
		require.False(t, <-line[5], "its total patience is over")
	})
}
