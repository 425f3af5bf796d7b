package budget

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// The pools of these tests have a share of 160 and a floor of 10.
const size = 640

func wait(ctx context.Context, p *Pool, tenant string, bytes, parked int) chan bool {
	got := make(chan bool, 1)
	go func() { got <- p.Take(ctx, tenant, bytes, parked, time.Second) }()
	synctest.Wait()
	return got
}

func TestShareKeepsRoomForBegunWork(t *testing.T) {
	p := NewPool(size)
	require.True(t, p.TryTake("a", 120))
	require.False(t, p.TryTake("a", 1))
	require.True(t, p.Grow("a", 40))
	require.False(t, p.Grow("a", 1))
	p.Return("a", 160)
	require.Empty(t, p.Usage())
}

func TestFullPoolGivesFloorsAndServesTheModestFirst(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := NewPool(size)
		for _, tenant := range "abcdefgh" {
			require.True(t, p.TryTake(string(tenant), 80))
		}
		greedy, modest := wait(t.Context(), p, "a", 20, 0), wait(t.Context(), p, "modest", 60, 0)
		require.True(t, p.TryTake("quiet", 10))
		require.False(t, p.TryTake("quiet", 1))
		p.Return("b", 40)
		require.False(t, p.TryTake("b", 20), "freed bytes are saved up for the tenant that holds least")
		p.Return("c", 30)
		require.True(t, <-modest)
		require.False(t, <-greedy)
		require.Empty(t, p.lines)
	})
}

func TestLineIsOrderedAndBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, began := NewPool(size), time.Now()
		require.True(t, p.TryTake("a", 100))
		ctx, leave := context.WithCancel(t.Context())
		large, small := wait(ctx, p, "a", 100, 80), wait(t.Context(), p, "a", 1, 80)
		require.Empty(t, small, "small requests would starve the large one")
		require.False(t, p.TryTake("a", 1))
		require.False(t, <-wait(t.Context(), p, "a", 1, 1))
		require.True(t, p.TryTake("b", 160))
		leave()
		require.False(t, <-large)
		require.True(t, <-small)
		require.Zero(t, time.Since(began))
		require.Zero(t, p.parked)
	})
}
