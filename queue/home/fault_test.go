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

var errRot = errors.New("wrong checksum")

func (s *fakeState) failReads(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readErr = err
}

func TestFailedReadIsNotAnEmptyQueue(t *testing.T) {
	for name, served := range map[string]bool{"of the ledger": false, "of a message": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				var reads atomic.Int64
				k.o.OnReadFailed = func(error) { reads.Add(1) }
				failReads := r.replicas[0].state.failReads
				r.create("g", r.replicas[0], queue.GroupConfig{})
				r.send(2)
				if served {
					require.Len(t, get(t, k, ReceiveRequest{Max: 1}), 1)
				}
				failReads(errRot)
				for _, wait := range []time.Duration{5 * time.Second, 0} {
					_, err := k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: wait})
					require.True(t, code.Of(err).IsUnreadable(), "%v", err)
					require.ErrorIs(t, err, errRot)
				}
				require.InDelta(t, 5*time.Second/unreadableHold, reads.Load(), 8, "the host hears of each rare try")

				waiting := receiveLater(k, ReceiveRequest{Wait: 5 * time.Second})
				time.AfterFunc(time.Second, func() { failReads(nil) })
				require.Len(t, (<-waiting).ds, 1, "a fault that passes costs no error")
			})
		})
	}
}

func TestFailedReadIsNotALostQuorum(t *testing.T) {
	// duringRenewal is a receive whose wait ends while a healthy quorum renews the home lease.
	duringRenewal := func(r *fakeRaft, k *Keeper) error {
		pass(2 * k.o.HomeLease)
		r.mu.Lock()
		r.readFor = k.o.HomeLease / 10
		r.mu.Unlock()
		_, err := k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: k.o.HomeLease / 20})
		return err
	}
	t.Run("for a receive", func(t *testing.T) {
		bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			r.create("g", r.replicas[0], queue.GroupConfig{})
			r.send(3)
			require.Len(t, get(t, k, ReceiveRequest{Max: 1}), 1)
			r.replicas[0].state.failReads(errRot)
			_, err := k.Receive(within(time.Minute), "g", ReceiveRequest{})
			require.ErrorIs(t, err, errRot)

			err = duringRenewal(r, k)
			require.True(t, code.Of(err).IsUnreadable(), "%v", err)

			r.replicas[0].state.failReads(nil)
			require.Len(t, get(t, k, ReceiveRequest{Max: 1, Wait: time.Second}), 1)
			require.NoError(t, duringRenewal(r, k), "the fault has passed")
		})
	})
	t.Run("for a call that needs the ledger", func(t *testing.T) {
		bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			r.create("g", r.replicas[0], queue.GroupConfig{})
			r.send(1)
			r.replicas[0].state.failReads(errRot)
			_, err := k.Redrive(within(5*time.Second), "g", nil, 1)
			require.True(t, code.Of(err).IsUnreadable(), "%v", err)
		})
	})
}
