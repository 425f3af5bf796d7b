package home

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func reinstated(t *testing.T, k *Keeper, d Delivery, why Purpose) Delivery {
	t.Helper()
	require.NoError(t, k.Reinstate(within(10*time.Second), "g", receipts(d), why))
	return d
}

func extendAcross(t *testing.T, k *Keeper, d Delivery) code.Code {
	t.Helper()
	return extendBy(t, k, reinstated(t, k, d, ToExtend), time.Minute).code
}

func TestSettlesAcrossHomes(t *testing.T) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(6)
		ds := get(t, k, ReceiveRequest{Max: 6})
		k = failOver(r, id)
		require.Equal(t, code.StaleOwner, extendBy(t, k, ds[0], time.Minute).code)
		require.Equal(t, code.OK, extendAcross(t, k, ds[0]))
		later := ReleaseOptions{Delay: time.Hour}
		put := receipts(reinstated(t, k, ds[1], ToEnd))
		require.Equal(t, code.OK, outcomeOf(t)(k.ReleaseWith(within(time.Minute), "g", put, later)).code)
		bad := []RejectItem{{Receipt: reinstated(t, k, ds[2], ToEnd).Receipt}}
		require.Equal(t, code.OK, outcomeOf(t)(k.Reject(within(time.Minute), "g", bad)).code)
		require.Equal(t, code.OK, nackNow(t, k, reinstated(t, k, ds[3], ToNack)).code)
		reinstated(t, k, ds[4], ToExtend) // and never used

		pass(5 * time.Second)
		attempts := map[queue.Address]uint32{}
		for _, d := range get(t, k, ReceiveRequest{Max: 6}) {
			attempts[d.Message.Address] = d.Attempt
		}
		require.Equal(t, map[queue.Address]uint32{4: 2, 5: 1, 6: 1}, attempts)
		require.Equal(t, code.StaleOwner, extendAcross(t, k, ds[5]), "somebody has had it")

		k = r.replicas[1].restart()
		require.Equal(t, code.StaleOwner, extendAcross(t, k, ds[1]), "its delay stands")
		require.Equal(t, code.StaleOwner, nackNow(t, k, reinstated(t, k, ds[3], ToNack)).code)
		require.Equal(t, []code.Code{code.OK}, ack(t, k, ds[0].Receipt), "the extend was recorded")
		pass(5 * time.Second)
		for _, d := range get(t, k, ReceiveRequest{Max: 6}) {
			require.Equal(t, attempts[d.Message.Address], d.Attempt, "a repeated nack counts once")
		}
	})
}

func TestLateExtendUsesOneAttempt(t *testing.T) {
	for _, late := range []time.Duration{0, 10 * time.Second} {
		bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			r.create("g", r.replicas[0], queue.GroupConfig{LeaseMs: 2000, MaxAttempts: 2})
			r.send(1)
			d := get(t, k, ReceiveRequest{})[0]
			time.Sleep(2*time.Second + late) // Without a delay, the extend meets the run-out.
			require.Equal(t, code.OK, extendAcross(t, k, d))
			require.Empty(t, get(t, k, ReceiveRequest{Wait: MaxWait}))
			require.Equal(t, code.OK, nackNow(t, k, d).code)
			require.Equal(t, code.UnknownDelivery, extendAcross(t, k, d), "a nack ends the lease")
			require.EqualValues(t, 2, get(t, k, ReceiveRequest{Wait: MaxWait})[0].Attempt)
		})
	}
}

func TestNoExtendPassesMaxLease(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(1)
		d := get(t, k, ReceiveRequest{})[0]
		pass(10 * time.Second)
		for atMost, want := range map[bool]code.Code{false: code.InvalidArgument, true: code.OK} {
			item := ExtendItem{Receipt: d.Receipt, Lease: MaxLease, AtMost: atMost}
			results, err := k.Extend(within(time.Minute), "g", []ExtendItem{item})
			require.Equal(t, want, outcomeOf(t)(results, err).code)
			require.InDelta(t, MaxLease-10*time.Second, results[0].Longest, float64(time.Second))
		}
		pass(MaxLease)
		require.Equal(t, code.UnknownDelivery, extendAcross(t, k, d))
	})
}

func TestLateExtendKeepsTheLimits(t *testing.T) {
	for name, config := range map[string]queue.GroupConfig{
		"in flight":       {MaxInFlight: 1},
		"per key":         {Limits: queue.Limits{MaxInFlightPerKey: 1}},
		"active consumer": {SingleActiveConsumer: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				config.LeaseMs, config.DelaysMs = 2000, []uint64{3_600_000}
				r.create("g", r.replicas[0], config)
				r.send(2, func(m *queue.Message) { m.Key = []byte("a") })
				first := get(t, k, ReceiveRequest{Consumer: "x"})[0]
				pass(time.Minute)
				require.Equal(t, []int{2}, bodies(get(t, k, ReceiveRequest{Consumer: "y"})))
				require.Equal(t, code.UnknownDelivery, extendAcross(t, k, first))
			})
		})
	}
}

// reinstate takes any lease ever handed out. Its holder then has the message as if no handler had seen it.
func (w *ledgerWorld) reinstate() {
	if len(w.given) == 0 {
		return
	}
	d := rapid.SampledFrom(w.given).Draw(w.t, "lease")
	r, leased := Receipt{Group: worldGroup, Lease: d.lease, Address: d.Message.Address}, w.led.leased
	require.NoError(w.t, w.led.reinstate(r, ToExtend, moment{w.now, w.stamp()}))
	if w.led.leased == leased {
		return
	}
	require.False(w.t, w.acked[r.Address], "%s: reinstated after its ack", r.Address)
	require.LessOrEqual(w.t, w.led.leased, int(w.cfg.MaxInFlight))
	require.False(w.t, slices.ContainsFunc(w.given, func(other Delivery) bool {
		later := d.lease.Epoch < w.led.epoch || other.lease.Number > d.lease.Number
		return other.Message.Address == r.Address && other.lease.Epoch == w.led.epoch && later
	}), "%s: reinstated after this home has handed it out again", r.Address)
	w.holder[r.Address], w.unseen[d.lease] = &d, w.now+reinstateFor
}
