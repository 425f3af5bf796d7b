package home

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// desk is one ledger on the real state machine, with a clock that the test moves. Every command commits at once.
type desk struct {
	t     *testing.T
	state machineState
	marks marks
	led   *Ledger
	now   time.Duration
}

func newDesk(t *testing.T, o queue.QueueOptions, c queue.GroupConfig) *desk {
	d := &desk{t: t, state: machineState{queuetest.New(t), t}}
	o.EnsureDefaults()
	c.EnsureDefaults()
	d.do(&queue.Retention{Stamp: d.stamp(), Options: &o, FormatLevel: queue.LevelLimits, Binding: true})
	d.do(&queue.Group{Stamp: d.stamp(), Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: c})
	d.restart()
	return d
}

func (d *desk) stamp() queue.Stamp { return stampZero + queue.Stamp(d.now/time.Millisecond) }

func (d *desk) do(c queue.Command) queue.Result {
	res, applied := d.state.apply(d.state.Meta().Applied+1, c)
	require.Equal(d.t, code.OK, res.Code)
	if d.marks.noteLast(applied.Last); applied.Delayed {
		d.marks.delayed.Add(1)
	}
	if applied.Rescheduled {
		d.marks.moved.Add(1)
	}
	if applied.Redrive {
		d.marks.disorder.Add(1)
	}
	return res
}

func (d *desk) info() queue.GroupInfo {
	info, _ := d.state.Group(worldGroup)
	return info
}

// restart is a new home.
func (d *desk) restart() {
	d.do(&queue.Home{Stamp: d.stamp(), Group: worldGroup, ExpectedHome: 1, ExpectedEpoch: d.info().Epoch, NewHome: 1})
	var err error
	d.led, err = newLedger(d.state, &d.marks, d.info(), d.state.Meta().Options, func() uint64 { return 0 }, d.now,
		d.stamp())
	require.NoError(d.t, err)
}

func (d *desk) configure(c queue.GroupConfig) {
	c.EnsureDefaults()
	d.do(&queue.Group{
		Stamp: d.stamp(), Op: queue.GroupConfigure, ID: worldGroup, ExpectedVersion: d.info().ConfigVersion, Config: c})
	require.NoError(d.t, d.led.configure(d.info(), d.now))
}

// send publishes n messages, and returns the address of the last.
func (d *desk) send(n int, message func(i int) queue.Message) queue.Address {
	if n > 10_000 && testing.Short() {
		d.t.Skip("a large backlog: not under -short") // The race detector needs minutes, and a desk has one goroutine.
	}
	all := make([]queue.Message, n)
	for i := range all {
		all[i] = message(i)
	}
	for part := range slices.Chunk(all, queue.MaxBatchMessages) {
		d.do(&queue.Enqueue{Stamp: d.stamp(), Publishes: []queue.Publish{{Messages: part}}})
	}
	return d.state.Meta().Last
}

func of(key string) func(int) queue.Message {
	return func(int) queue.Message { return queue.Message{Key: []byte(key)} }
}

func ranked(priority uint8, due queue.Stamp) func(int) queue.Message {
	return func(int) queue.Message { return queue.Message{Priority: priority, VisibleAt: due} }
}

// once is one take.
func (d *desk) once(n int) ([]Delivery, hindrance) {
	ds, why, err := d.led.take(take{max: n, maxBytes: 1 << 20, lease: time.Hour}, d.now, d.stamp(), nil)
	require.NoError(d.t, err)
	return ds, why
}

// receive is a receive that waits for the reads of the home, and for nothing else.
func (d *desk) receive(n int) []Delivery {
	for {
		if ds, why := d.once(n); len(ds) > 0 || why != reading {
			return ds
		}
		d.scout()
	}
}

// all receives until nothing is left that may go now.
func (d *desk) all() (all []Delivery) {
	for ds := d.receive(MaxReceive); len(ds) > 0; ds = d.receive(MaxReceive) {
		all = append(all, ds...)
	}
	require.NoError(d.t, d.led.Check())
	return all
}

func (d *desk) scout() bool {
	read, err := d.led.scout(d.now, d.stamp())
	require.NoError(d.t, err)
	return read
}

// settle does something with each lease, and commits that.
func (d *desk) settle(ds []Delivery, do func(Receipt, ref) code.Code) {
	for _, x := range ds {
		c := do(Receipt{Lease: x.lease, Address: x.Message.Address}, ref{newCall(1), 0})
		require.Contains(d.t, []code.Code{0, code.OK}, c)
	}
	d.flush()
}

func (d *desk) flush() {
	for b := d.led.next(d.now, d.stamp()); b != nil; b = d.led.next(d.now, d.stamp()) {
		res := d.do(b.command)
		require.NoError(d.t, d.led.answered(b, &res, d.now, d.stamp()))
	}
}

func (d *desk) ack(ds []Delivery) {
	d.settle(ds, func(r Receipt, by ref) code.Code {
		c, err := d.led.ack(r, false, by, d.now)
		require.NoError(d.t, err)
		return c
	})
}

func (d *desk) release(ds []Delivery, o ReleaseOptions) {
	d.settle(ds, func(r Receipt, by ref) code.Code { return d.led.release(r, o, by, moment{d.now, d.stamp()}) })
}

func (d *desk) reject(ds []Delivery) {
	d.settle(ds, func(r Receipt, by ref) code.Code {
		return d.led.reject(r, RejectItem{Reason: "no"}, by, d.now, d.stamp())
	})
}

func (d *desk) redriveAll() {
	for {
		dead, _, err := d.state.DeadLetters(worldGroup, 0, MaxSettle, false)
		if require.NoError(d.t, err); len(dead) == 0 {
			return
		}
		for i := range dead {
			require.True(d.t, d.led.deadOp(&dead[i], true, ref{newCall(1), 0}, d.now))
		}
		d.flush()
	}
}

func (d *desk) account() queue.Account {
	view := ViewWithoutHome(d.state.Meta().Options)
	d.led.fill(&view, d.now, d.stamp())
	slices.Sort(view.Held)
	slices.Sort(view.Heads)
	count, err := d.state.Count(worldGroup, d.stamp(), &view)
	require.NoError(d.t, err)
	return count.Account
}

func addresses(ds []Delivery) (out []queue.Address) {
	for _, d := range ds {
		out = append(out, d.Message.Address)
	}
	return out
}

// bothOrders runs a test without and with key order.
func bothOrders(t *testing.T, f func(*testing.T, queue.QueueOptions)) {
	t.Run("unordered", func(t *testing.T) { f(t, queue.QueueOptions{}) })
	t.Run("key order", func(t *testing.T) { f(t, inKeys) })
}
