package home

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A new home hands out nothing until the old home's lease has ended. It must not call that "no messages" (G3).
func TestConclusiveReceiveAtANewHome(t *testing.T) {
	two(t, func(t *testing.T, r *fakeRaft, _, kb *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(1)
		r.replicas[0].close()
		r.giveHome(id, r.replicas[1])
		_, err := kb.Receive(within(time.Minute), "g", ReceiveRequest{Wait: 100 * time.Millisecond, Conclusive: true})
		require.Equal(t, code.Unavailable, refusal(t, err))
		_, err = kb.Receive(within(100*time.Millisecond), "g", ReceiveRequest{Conclusive: true})
		require.Equal(t, code.Unavailable, refusal(t, err))

		require.Len(t, get(t, kb, ReceiveRequest{Conclusive: true}), 1)
		begun := r.boot()
		require.Empty(t, get(t, kb, ReceiveRequest{Conclusive: true}))
		require.Equal(t, begun, r.boot())
	})
}
