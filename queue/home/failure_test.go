package home

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestAFailureJoinsTheHistory(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(1, of(""))
	ds, began := d.receive(1), d.stamp()
	d.now += 3 * time.Second
	d.nack(ds, NackItem{Reason: "boom", Detail: "first" + strings.Repeat("é", 9000) + "last", Worker: "web-1"})
	got := d.job(1).History.Attempts[0]
	require.Regexp(t, `^firsté+\n\[\.\.\.\]\né+last$`, got.Detail)
	require.InDelta(t, queue.MaxDetailBytes, len(got.Detail), 4)
	got.Detail = ""
	require.Equal(t, queue.Attempt{Number: 1, Outcome: queue.OutcomeFailed, Started: began, DurationMs: 3000,
		Consumer: "web-1", Reason: "boom", Group: "g"}, got)

	d.now += time.Minute
	d.receive(1)
	d.crash()
	d.reject(d.receive(1))
	want := []queue.Outcome{queue.OutcomeFailed, queue.OutcomeExpired, queue.OutcomeRejected}
	require.Equal(t, want, outcomes(d.job(1)))
}

func TestManyDetailsTakeSeveralCommands(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(300, of(""))
	before := d.state.Meta().Applied
	d.nack(d.all(), NackItem{Detail: "stack"})
	require.EqualValues(t, 3, d.state.Meta().Applied-before)
	require.EqualValues(t, 300, d.info().Counters.Retries)
}

func TestAnUnhandledMessageWaitsForATimeAndUsesNothing(t *testing.T) {
	limits := queue.Limits{RatePerKey: queue.Rate{Count: 1, PeriodMs: 24 * 3_600_000}}
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{MaxAttempts: 1, Limits: limits})
	d.send(1, of("k"))
	unknown, since := ReleaseOptions{Reason: `unknown kind "new"`, Delay: time.Minute, GiveUpAfter: time.Hour}, d.stamp()
	for i := range 60 {
		ds := d.receive(1)
		require.Len(t, ds, 1, "the token has come back")
		require.EqualValues(t, 1, ds[0].Attempt)
		d.release(ds, unknown)
		if d.now += time.Minute; i == 30 {
			d.restart()
		}
	}
	a := d.account()
	require.Equal(t, []any{uint64(1), since, unknown.Reason}, []any{a.Unhandled, a.UnhandledSince, a.UnhandledReason})
	require.Equal(t, []queue.Outcome{queue.OutcomeUnhandled}, outcomes(d.job(1)), "repeats are not listed")

	d.release(d.receive(1), unknown)
	at := d.job(1).Groups[0]
	require.Equal(t, queue.StateDead, at.State)
	require.Equal(t, `no handler could start it for 1h0m0s: unknown kind "new"`, at.Reason)
}

func TestAHandlerEndsTheWaitOfAnUnhandledMessage(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(1, of(""))
	d.release(d.receive(1), ReleaseOptions{Reason: "the target is down"})
	d.release(d.receive(1), ReleaseOptions{Unsent: true})
	require.EqualValues(t, 1, d.account().Unhandled)
	d.release(d.receive(1), ReleaseOptions{})
	require.Zero(t, d.account().Unhandled)
}

// ackLate returns the result of a late ack.
func (d *desk) ackLate(x Delivery) code.Code {
	by := ref{newCall(1), 0}
	c, err := d.led.ackLate(Receipt{Lease: x.lease, Address: x.Message.Address}, false, by, moment{d.now, d.stamp()})
	require.NoError(d.t, err)
	if d.flush(); c == 0 {
		c = by.c.results[0].Code
	}
	require.NoError(d.t, d.led.Check())
	return c
}

func TestALateSuccessCounts(t *testing.T) {
	for name, meanwhile := range map[string]func(*desk, []Delivery){
		"nacked":   func(d *desk, ds []Delivery) { d.nack(ds, NackItem{}) },
		"released": func(d *desk, ds []Delivery) { d.release(ds, ReleaseOptions{Delay: time.Hour}) },
		"dead":     func(d *desk, ds []Delivery) { d.reject(ds) },
		"redriven": func(d *desk, ds []Delivery) { d.reject(ds); d.redriveAll() },
		"leased again": func(d *desk, _ []Delivery) {
			d.crash()
			require.Len(d.t, d.receive(1), 1)
		},
		"failed again at a new home": func(d *desk, _ []Delivery) {
			d.restart()
			d.nack(d.receive(1), NackItem{})
		},
		"dead at a new home": func(d *desk, ds []Delivery) { d.reject(ds); d.restart() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
			d.send(1, of(""))
			ds := d.receive(1)
			meanwhile(d, ds)
			require.Equal(t, code.OK, d.ackLate(ds[0]))
			require.Equal(t, code.OK, d.ackLate(ds[0]), "a repeat")
			sums := d.info().Counters
			require.Equal(t, []uint64{1, 0, 0}, []uint64{sums.Acked, sums.Dead, sums.Unfinished})
			require.Zero(t, d.state.HistoryBytes())
			d.crash()
			require.Empty(t, d.all())
		})
	}
}

func TestALateSuccessDoesNotOutliveAReset(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(1, of(""))
	ds := d.receive(1)
	d.do(&queue.Group{Stamp: d.stamp(), Op: queue.GroupReset, ID: worldGroup, ExpectedEpoch: d.info().Epoch})
	d.restart()
	require.Equal(t, code.StaleOwner, d.ackLate(ds[0]))
}

func TestALateSuccessKeepsKeyOrder(t *testing.T) {
	for name, end := range map[string]func(*desk, []Delivery){
		"ack":     (*desk).ack,
		"nack":    func(d *desk, ds []Delivery) { d.nack(ds, NackItem{}) },
		"release": func(d *desk, ds []Delivery) { d.release(ds, ReleaseOptions{}) },
		"crash":   func(d *desk, _ []Delivery) { d.crash() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeskWithHistory(t, inKeys, queue.GroupConfig{})
			d.send(2, of("k"))
			first := d.receive(1)
			d.crash()
			again := d.receive(1)
			require.Equal(t, code.OK, d.ackLate(first[0]))
			require.EqualValues(t, 1, d.info().Counters.Acked)
			d.settle(again, func(r Receipt, by ref) code.Code { return d.led.extend(r, time.Hour, by, d.now, d.stamp()) })
			require.Empty(t, d.all(), "the other consumer still works on the first message")
			end(d, again)
			require.Equal(t, []queue.Address{2}, addresses(d.all()))
		})
	}
}

func TestRefillAKey(t *testing.T) {
	perDay := queue.GroupConfig{Limits: queue.Limits{RatePerKey: queue.Rate{Count: 1, PeriodMs: 24 * 3_600_000}}}
	inPartitions(t, "one key", queue.LevelEnds, perDay, func(q *partitioned) {
		require.Len(q, q.receive(0, 100, 0), 100)
		a, b := queue.Message{Key: []byte("a")}, queue.Message{Key: []byte("b")}
		q.do(0, &queue.Enqueue{Stamp: stampZero, Publishes: []queue.Publish{{Messages: []queue.Message{a, b, a, b}}}})
		require.Len(q, q.receive(0, 4, 0), 2)
		for _, lacked := range []bool{true, false} {
			refilled, err := q.homes[0].RefillKey(q.Context(), "g", a.Key)
			require.NoError(q, err)
			require.Equal(q, lacked, refilled)
		}
		require.Equal(q, []queue.Address{103}, addresses(q.receive(0, 4, 0)))
	})
}
