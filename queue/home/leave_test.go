package home

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// standBy begins a long poll, and returns a function that waits for its message and tells when that came.
func standBy(t *testing.T, r *fakeRaft, k *Keeper) (served func() time.Duration) {
	at := make(chan time.Duration, 1)
	go func() {
		ds, err := k.Receive(t.Context(), "g", ReceiveRequest{Consumer: "next", Wait: MaxWait})
		if err != nil || len(ds) != 1 {
			t.Errorf("the standby got %d messages: %v", len(ds), err)
		}
		at <- r.boot()
	}()
	synctest.Wait()
	return func() time.Duration { return <-at }
}

func TestStandbyIsServedWhenThePlaceIsFree(t *testing.T) {
	for name, c := range map[string]struct {
		leaves string
		wait   time.Duration
	}{
		"after a leave": {"first", 0}, "after silence": {"nobody", activeGrace},
		"a standby frees nothing": {"next", activeGrace},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				serving(t, r, queue.GroupConfig{SingleActiveConsumer: true}, 2)
				require.Equal(t, code.OK, ack(t, k, get(t, k, ReceiveRequest{Consumer: "first"})[0].Receipt)[0])
				stopped, served := r.boot(), standBy(t, r, k)
				require.NoError(t, k.Leave("g", c.leaves))
				require.InDelta(t, c.wait, served()-stopped, float64(100*time.Millisecond))
			})
		})
	}
}

func TestLeaveKeepsThePlaceWhileALeaseLasts(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		serving(t, r, queue.GroupConfig{SingleActiveConsumer: true, LeaseMs: 4000}, 2)
		require.Len(t, get(t, k, ReceiveRequest{Consumer: "first"}), 1)
		stopped, served := r.boot(), standBy(t, r, k)
		require.NoError(t, k.Leave("g", "first"))
		require.InDelta(t, 4*time.Second, served()-stopped, float64(100*time.Millisecond))
	})
}

func TestOnePerKeyLeavesOutKeyBatches(t *testing.T) {
	bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], inBatches)
		r.sendKeys("aab-a-")
		require.Equal(t, []int{1, 3, 4, 6}, bodies(get(t, k, ReceiveRequest{Max: 10, OnePerKey: true})))
		require.Empty(t, ten(t, k))
	})
}
