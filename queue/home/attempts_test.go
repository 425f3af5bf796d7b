package home

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// lastTry is a group whose first failure leaves a message spent.
var lastTry = queue.GroupConfig{LeaseMs: 500, MaxAttempts: 1, DeadAtReceive: true}

// dead lists the dead letters of group 1.
func (r *fakeRaft) dead() (out []int) {
	letters, _, _ := r.replicas[0].state.DeadLetters(1, 0, 100, false)
	for _, d := range letters {
		out = append(out, int(d.Address))
	}
	return out
}

func (r *fakeRaft) configure(c queue.GroupConfig) {
	r.must(&queue.Group{Stamp: r.stamp(), Op: queue.GroupConfigure, ID: 1, Config: c})
}

// A lease of 0 brings the message back for each receive without a wait, once in each answer.
func TestUnlimitedAttempts(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{UnlimitedAttempts: true, DelaysMs: []uint64{0}})
		r.send(1)
		for attempt := 1; attempt <= queue.MaxAttempts+2; attempt++ {
			ds := get(t, k, ReceiveRequest{Max: 10, HasLease: true})
			require.Len(t, ds, 1)
			require.EqualValues(t, attempt, ds[0].Attempt)
		}
		get(t, k, ReceiveRequest{})
		claimed, err := k.ClaimIdle(within(time.Second), "g", ClaimRequest{})
		require.NoError(t, err)
		require.Len(t, claimed.Deliveries, 1)
	})
}

func TestCountOfFailuresAndBackoffDoNotWrap(t *testing.T) {
	for _, n := range []uint32{maxFailures - 1, maxFailures, math.MaxUint32} {
		failures := (&entry{attempts: n}).failures()
		require.EqualValues(t, maxFailures, failures)
		c := policy(queue.GroupConfig{BackoffFactorPermille: 1001})
		require.Equal(t, c.BackoffCapMs, backoffMs(&c, failures, 0))
		c.DelaysMs = []uint64{1, 7}
		require.EqualValues(t, 7, backoffMs(&c, failures, 0))
	}
}

func TestDeadAtReceive(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], lastTry)
		r.send(5)
		ds := get(t, k, ReceiveRequest{Max: 4})
		nackNow(t, k, ds[0])
		nackNow(t, k, ds[1])
		pass(time.Minute)
		require.Empty(t, r.dead())
		require.Equal(t, 5, k.Stats()[0].Ready)
		require.Equal(t, []code.Code{code.OK, code.OK}, ack(t, k, ds[0].Receipt, ds[2].Receipt), "late acks")

		r.setDelay(50 * time.Millisecond)
		require.Equal(t, []int{5}, bodies(get(t, k, ReceiveRequest{})))
		require.Equal(t, []int{2, 4}, r.dead(), "applied before the receive returns")
		require.Equal(t, []code.Code{code.UnknownDelivery}, ack(t, k, ds[3].Receipt))
		letters, _, _ := r.replicas[0].state.DeadLetters(1, 4, 1, false)
		require.Equal(t, []any{uint32(1), ranOut}, []any{letters[0].Attempts, letters[0].Reason})

		pass(500 * time.Millisecond)
		require.Empty(t, get(t, k, ReceiveRequest{}))
		require.Equal(t, []int{2, 4, 5}, r.dead(), "also by a receive that gets nothing")
		require.EqualValues(t, 5, k.Stats()[0].Failed)
	})
}

func TestDeadAtAReceiveThatWaits(t *testing.T) {
	for _, batches := range []bool{false, true} {
		bubble(t, 1, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
			c := lastTry
			c.KeyBatches = batches
			r.create("g", r.replicas[0], c)
			r.sendKeys("aa")
			get(t, k, ReceiveRequest{})
			require.Equal(t, []int{2}, bodies(get(t, k, ReceiveRequest{Wait: MaxWait})))
			require.Equal(t, []int{1}, r.dead())
		})
	}
}

func TestSpentMessagesAtANewHome(t *testing.T) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], lastTry)
		r.send(2)
		ds := get(t, k, ReceiveRequest{Max: 2})
		pass(time.Second)
		k = failOver(r, id)
		require.Equal(t, outcome{code.OK, false}, ackAs(t, k, across, ds[0]))
		require.Empty(t, r.dead())
		require.Empty(t, get(t, k, ReceiveRequest{}))
		synctest.Wait()
		require.Equal(t, []int{2}, r.dead())
	})
}

func TestChangedAttemptsApplyToStoredMessages(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], lastTry)
		r.send(1)
		nackNow(t, k, get(t, k, ReceiveRequest{})[0])
		more, unlimited := lastTry, lastTry
		more.MaxAttempts, unlimited.UnlimitedAttempts = 5, true
		for _, c := range []queue.GroupConfig{more, unlimited} {
			r.configure(c)
			ds := get(t, k, ReceiveRequest{})
			require.Len(t, ds, 1)
			nackNow(t, k, ds[0])
		}
		r.configure(lastTry)
		require.Empty(t, get(t, k, ReceiveRequest{}))
		require.Equal(t, []int{1}, r.dead())
	})
}
