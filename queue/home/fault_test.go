package home

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestFailedReadIsNotAnEmptyQueue(t *testing.T) {
	for name, served := range map[string]bool{"of the ledger": false, "of a message": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				var reads atomic.Int64
				k.o.OnReadFailed = func(error) { reads.Add(1) }
				state, rot := r.replicas[0].state, errors.New("wrong checksum")
				failReads := func(err error) {
					state.mu.Lock()
					defer state.mu.Unlock()
					state.readErr = err
				}
				r.create("g", r.replicas[0], queue.GroupConfig{})
				r.send(2)
				if served {
					require.Len(t, get(t, k, ReceiveRequest{Max: 1}), 1)
				}
				failReads(rot)
				for _, wait := range []time.Duration{5 * time.Second, 0} {
					_, err := k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: wait})
					require.True(t, code.Of(err).IsUnreadable(), "%v", err)
					require.ErrorIs(t, err, rot)
				}
				require.InDelta(t, 5*time.Second/unreadableHold, reads.Load(), 8, "the host hears of each rare try")

				waiting := receiveLater(k, ReceiveRequest{Wait: 5 * time.Second})
				time.AfterFunc(time.Second, func() { failReads(nil) })
				require.Len(t, (<-waiting).ds, 1, "a fault that passes costs no error")
			})
		})
	}
}
