package home

import (
	"slices"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// The options of dispatch and of acks in a ledgerWorld.

func (w *ledgerWorld) drawOptions() {
	keyed, c := w.state.Meta().Options.Ordering == queue.OrderKey, &w.cfg
	on := rapid.IntRange(0, 3).Draw(w.t, "batches or fair") > 0
	c.KeyBatches, c.Fair = on && keyed, on && !keyed
	c.UnlimitedAttempts = rapid.IntRange(0, 3).Draw(w.t, "unlimited") == 3
	c.DeadAtReceive = rapid.Bool().Draw(w.t, "dead at receive")
	w.drawLimits()
	w.batched = w.batched || c.KeyBatches
	w.unbounded = w.unbounded || c.UnlimitedAttempts || c.DeadAtReceive
}

// configure switches options of the live group, now and then.
func (w *ledgerWorld) configure() {
	if rapid.IntRange(0, 2).Draw(w.t, "switch") < 2 {
		return
	}
	w.drawOptions()
	info, _ := w.state.Group(worldGroup)
	res := w.commit(&queue.Group{
		Stamp: w.stamp(), Op: queue.GroupConfigure, ID: worldGroup, ExpectedVersion: info.ConfigVersion, Config: w.cfg})
	require.Equal(w.t, code.OK, res.Code)
	info, _ = w.state.Group(worldGroup)
	require.NoError(w.t, w.led.configure(info, w.now))
}

// checkOptions checks the last delivery of an answer against those before it.
func (w *ledgerWorld) checkOptions(answer []Delivery) {
	d, before := &answer[len(answer)-1], answer[:len(answer)-1]
	a := d.Message.Address
	require.False(w.t, slices.ContainsFunc(before, func(b Delivery) bool { return b.Message.Address == a }),
		"%s: twice in one answer", a)
	if w.cfg.DeadAtReceive && !w.cfg.UnlimitedAttempts {
		require.LessOrEqual(w.t, d.Attempt, w.cfg.MaxAttempts, "%s: delivered, and spent", a)
	}
	if w.cfg.KeyBatches {
		w.checkOrder(d, before...)
		return
	}
	w.checkOrder(d)
	if c := w.led.tracked[a].chain; c != nil {
		require.Equal(w.t, 1, c.out, "G6: key %q has several messages out", c.key)
	}
}

// ackWith acks any lease ever handed out, with options.
func (w *ledgerWorld) ackWith() {
	o := AckOptions{AcrossHomes: rapid.IntRange(0, 3).Draw(w.t, "across") > 0,
		LiveLease: rapid.Bool().Draw(w.t, "live")}
	w.settleOne("ack", func(r Receipt, by ref) code.Code {
		e := w.led.named(r)
		over := e != nil && e.ack == nil && (!e.live || e.overdue(w.now))
		c, err := w.led.ackWith(r, o, by, moment{w.now, w.stamp()})
		require.NoError(w.t, err)
		if c != 0 {
			return c
		}
		require.False(w.t, o.LiveLease && over, "%s: a lease that is over was honoured", r.Address)
		st, _, _, _ := w.state.RetryOf(worldGroup, r.Address)
		given := w.given[slices.IndexFunc(w.given, func(d Delivery) bool { return d.lease == r.Lease })]
		if done, _ := w.state.Finished(worldGroup, r.Address); !done {
			require.Equal(w.t, given.Round, st.Round, "%s: honoured across a redrive", r.Address)
		}
		return c
	})
}
