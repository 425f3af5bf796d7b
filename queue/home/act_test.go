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

// act lets an operator do something with any message of the world.
func (w *ledgerWorld) act() {
	a := queue.Address(rapid.IntRange(1, int(w.state.Meta().Last)+1).Draw(w.t, "address"))
	p := &pending{c: newCall(1)}
	p.d.Message.Address = a
	call := &acting{call: p.c, out: make([]Acted, 1), ActRequest: ActRequest{
		Act: Act(rapid.IntRange(1, 3).Draw(w.t, "act")), Addresses: []queue.Address{a}, Reason: "no",
		TakeHeld: rapid.Bool().Draw(w.t, "take held"),
	}}
	e := w.led.tracked[a]
	live := e != nil && e.live
	open, err := w.led.act(call, moment{w.now, w.stamp()})
	require.NoError(w.t, err)
	if open {
		return
	}
	require.Equal(w.t, live && !call.TakeHeld, call.out[0].Held)
	if p.kind = map[Act]string{ActRetry: "release", ActRemove: "ack", ActBury: "reject"}[call.Act]; live {
		p.d.lease = e.lease
	}
	w.calls = append(w.calls, p)
}

func actOn(t *testing.T, k *Keeper, req ActRequest, addresses ...queue.Address) []Acted {
	t.Helper()
	req.Addresses = addresses
	out, err := k.Act(within(10*time.Second), "g", req)
	require.NoError(t, err)
	return out
}

var (
	changed   = Acted{ItemResult: plain(code.OK)}
	unchanged = Acted{ItemResult: plain(code.Skipped)}
)

func TestAnActTakesAHeldMessageOnlyIfAsked(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		serving(t, r, queue.GroupConfig{LeaseMs: 60_000}, 3)
		held := get(t, k, ReceiveRequest{Max: 3, Consumer: "stuck"})
		pass(2 * time.Second)
		left := Acted{ItemResult: plain(code.Skipped), Held: true, Holder: "stuck"}
		for i, act := range []Act{ActRetry, ActRemove, ActBury} {
			a := held[i].Message.Address
			require.Equal(t, []Acted{left}, actOn(t, k, ActRequest{Act: act}, a))
			require.Equal(t, []Acted{left}, actOn(t, k, ActRequest{Act: act, TakeHeld: true, Consumer: "other"}, a))
			require.Equal(t, code.OK, actOn(t, k, ActRequest{Act: act, TakeHeld: true, Consumer: "stuck"}, a)[0].Code)
			require.Equal(t, []Acted{unchanged}, actOn(t, k, ActRequest{Act: act, TakeHeld: true}, a), "a repeat")
			require.Equal(t, code.UnknownDelivery, extend(t, k, held[i].Receipt, time.Minute))
		}
		again := get(t, k, ReceiveRequest{Max: 3})
		require.Equal(t, bodies(held[:1]), bodies(again))
		require.EqualValues(t, 1, again[0].Attempt)
	})
}

// The former home may still deliver for a lease's time, and a removed message must not come after the answer.
func TestAnActWaitsOutTheFormerHome(t *testing.T) {
	two(t, func(t *testing.T, r *fakeRaft, ka, kb *Keeper) {
		id := serving(t, r, queue.GroupConfig{}, 2)
		get(t, ka, ReceiveRequest{})
		info, _ := r.replicas[0].state.Group(id)
		_, err := kb.propose(within(time.Second), &queue.Home{Stamp: kb.o.Stamp(), Group: id,
			ExpectedHome: info.Home, ExpectedEpoch: info.Epoch, NewHome: r.replicas[1].id})
		require.NoError(t, err)
		began := time.Now()
		require.Equal(t, []Acted{changed}, actOn(t, kb, ActRequest{Act: ActRemove}, 2))
		require.GreaterOrEqual(t, time.Since(began), DefaultHomeLease)
		_, err = ka.Act(within(time.Second), "g", ActRequest{Act: ActRemove, Addresses: []queue.Address{1}})
		require.True(t, code.Is(err, code.NotOwner), "%v", err)
	})
}

func (d *desk) act(act Act, addresses ...queue.Address) (changed int) {
	a := &acting{ActRequest: ActRequest{Act: act, Addresses: addresses}, call: newCall(len(addresses)),
		out: make([]Acted, len(addresses))}
	open, err := d.led.act(a, moment{d.now, d.stamp()})
	require.NoError(d.t, err)
	require.False(d.t, open)
	d.flush()
	for _, res := range a.call.results {
		if res.Code == code.OK {
			changed++
		}
	}
	require.NoError(d.t, d.led.Check())
	return changed
}

func TestActsReachMessagesThatTheHomeHasNotRead(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{Ordering: queue.OrderKey}, queue.GroupConfig{})
	d.send(2000, of("a"))
	d.release(d.receive(1), ReleaseOptions{Delay: 6 * time.Hour})
	d.restart()
	require.Equal(t, 2, d.act(ActRemove, 2, 1500))
	require.Equal(t, 1, d.act(ActBury, 3))
	require.Empty(t, d.all(), "the head still waits")
	require.Equal(t, 1, d.act(ActRetry, 1, 4))
	var got []queue.Address
	for ds := d.receive(1); len(ds) > 0; ds = d.receive(1) {
		got = append(got, addresses(ds)...)
		d.ack(ds)
	}
	require.Equal(t, []queue.Address{1, 4, 5}, got[:3])
	require.Len(t, got, 1997)
	require.IsIncreasing(t, got)
	require.NotContains(t, got, queue.Address(1500))
	require.EqualValues(t, 2, d.info().Counters.Purged)
}

func TestADelayedMessageThatWasEndedIsNotCountedAsDelayed(t *testing.T) {
	d := newDesk(t, queue.QueueOptions{Mode: queue.ModeLog}, queue.GroupConfig{})
	d.send(3, ranked(0, d.stamp()+queue.Hour))
	d.send(5, of(""))
	require.Equal(t, 1, d.act(ActRemove, 1))
	require.Equal(t, 1, d.act(ActBury, 2))
	require.Equal(t, queue.Account{Ready: 5, Delayed: 1, Dead: 1}, d.account())
	d.redriveAll()
	require.Len(t, d.all(), 5, "a redrive keeps the delay")
	d.now += 2 * time.Hour
	require.Equal(t, []queue.Address{2, 3}, addresses(d.all()))
}

// A poison message without a backoff is always held or being recorded as failed.
func TestAnActCatchesAMessageThatKeepsFailing(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := serving(t, r, queue.GroupConfig{UnlimitedAttempts: true}, 1)
		failing, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			for n := 0; ; n++ {
				ds, _ := k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: time.Second})
				if len(ds) == 0 {
					return
				}
				if n == 3 {
					close(failing)
				}
				_, _ = k.Nack(within(time.Minute), "g", []NackItem{{Receipt: ds[0].Receipt, HasDelay: true}})
			}
		}()
		<-failing
		require.Equal(t, []Acted{changed}, actOn(t, k, ActRequest{Act: ActRemove, TakeHeld: true}, 1))
		<-stopped
		done, _ := r.replicas[0].state.Finished(id, 1)
		require.True(t, done)
	})
}

// Only a burial makes a dead letter of a message that is not the first of its key.
func TestARedrivenMessagePassesNoEarlierOneOfItsKey(t *testing.T) {
	for name, read := range map[string]bool{"before the scan": false, "in a backlog": true} {
		t.Run(name, func(t *testing.T) {
			d := newDesk(t, queue.QueueOptions{Ordering: queue.OrderKey}, queue.GroupConfig{})
			d.send(600, of("a"))
			require.Equal(t, 1, d.act(ActBury, 500))
			if read {
				d.release(d.all(), ReleaseOptions{})
			}
			d.redriveAll()
			var got []queue.Address
			for ds := d.receive(1); len(ds) > 0; ds = d.receive(1) {
				got = append(got, addresses(ds)...)
				d.ack(ds)
			}
			require.Len(t, got, 600)
			require.GreaterOrEqual(t, slices.Index(got, 500), 499)
		})
	}
}
