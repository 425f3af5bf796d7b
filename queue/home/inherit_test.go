package home

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestANewHomeShowsLeasesBeforeItsFirstCall(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *fakeRaft, queue.GroupID, *Keeper, *Keeper) *Keeper{
		"move": func(t *testing.T, r *fakeRaft, _ queue.GroupID, ka, kb *Keeper) *Keeper {
			require.NoError(t, ka.Move(within(5*time.Second), "g", r.replicas[1].id))
			return kb
		},
		"take-over": func(_ *testing.T, r *fakeRaft, id queue.GroupID, _, kb *Keeper) *Keeper {
			r.replicas[0].close()
			r.giveHome(id, r.replicas[1])
			return kb
		},
		"restart": func(_ *testing.T, r *fakeRaft, _ queue.GroupID, _, _ *Keeper) *Keeper {
			return r.replicas[0].restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			two(t, func(t *testing.T, r *fakeRaft, ka, kb *Keeper) {
				id := r.create("g", r.replicas[0], queue.GroupConfig{MaxAttempts: 1})
				r.send(4)
				stuck := ReceiveRequest{Max: 3, Consumer: "stuck", Lease: time.Hour, HasLease: true}
				require.Len(t, get(t, ka, stuck), 3)
				pass(time.Minute)
				k := change(t, r, id, ka, kb)
				synctest.Wait()
				before, _ := r.replicas[1].state.Group(id)

				stats := k.Stats()
				require.Len(t, stats, 1)
				require.Equal(t, 3, stats[0].Leased)
				require.Equal(t, []ConsumerStats{{Name: "stuck", Leased: 3}}, stats[0].Consumers)
				require.Equal(t, Presence{Leased: 3, Consumers: []string{"stuck"}}, k.Presences()[id])
				held, err := k.Held("g", 1)
				require.NoError(t, err)
				want := Held{Address: 1, Consumer: "stuck", Attempt: 1, HeldFor: time.Minute, Left: 59 * time.Minute}
				require.Len(t, held, 1)
				held[0].HeldFor, held[0].Left = held[0].HeldFor.Round(time.Second), held[0].Left.Round(time.Second)
				require.Equal(t, want, held[0])

				pass(58 * time.Minute)
				info, _ := r.replicas[1].state.Group(id)
				require.Equal(t, before.Epoch, info.Epoch, "a look proposes nothing")
				require.False(t, k.View(id).Serving)

				pass(2 * time.Minute)
				dead, _, err := r.replicas[1].state.DeadLetters(id, 0, 10, false)
				require.NoError(t, err)
				require.Len(t, dead, 3, "the leases run out although nobody calls")
				require.Zero(t, k.Stats()[0].Leased)
			})
		})
	}
}

func TestLeasesRunOutAfterARestartThatNobodyLooksAt(t *testing.T) {
	two(t, func(t *testing.T, r *fakeRaft, k, _ *Keeper) {
		a := r.replicas[0]
		id := r.create("g", a, queue.GroupConfig{MaxAttempts: 1})
		r.send(2)
		ds := get(t, k, ReceiveRequest{Max: 2})
		pass(10 * time.Second)
		a.close()
		pass(time.Hour)
		k = a.open()
		pass(inheritGrace - time.Second)
		require.Equal(t, []code.Code{code.OK}, ack(t, k, ds[0].Receipt), "an ack that has waited for the host is first")

		r.send(1)
		require.Len(t, get(t, k, ReceiveRequest{Wait: 10 * time.Second}), 1)
		pass(10 * time.Second)
		a.restart()
		pass(time.Minute)
		dead, _, err := a.state.DeadLetters(id, 0, 10, false)
		require.NoError(t, err)
		require.Len(t, dead, 2)
	})
}

func TestAReceiveWaitsForTheReadPastDelayedMessages(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{Ordering: queue.OrderKey}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(2, func(m *queue.Message) { m.Key = []byte("hot") })
		r.send(lookAhead+2*readAhead, func(m *queue.Message) { m.VisibleAt = r.stamp() + queue.Hour })
		r.send(1, func(m *queue.Message) { m.Key = []byte("other") })
		require.Equal(t, "h", keysOf(get(t, k, ReceiveRequest{})))
		require.Equal(t, "o", keysOf(get(t, k, ReceiveRequest{Wait: time.Second})))
		require.Equal(t, []queue.Address{1, lookAhead + 2*readAhead + 3}, k.View(id).Held)
	})
}
