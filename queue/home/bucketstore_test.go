package home

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// storingDesk is a desk whose shard stores token buckets.
func storingDesk(t *testing.T, o queue.QueueOptions, c queue.GroupConfig) *desk {
	d := newDesk(t, o, c)
	d.do(&queue.Retention{Stamp: d.stamp(), FormatLevel: queue.LevelKeep, Binding: true})
	d.restart()
	t.Cleanup(func() { require.NoError(t, d.state.Check()) })
	return d
}

func amongKeys(keys int) func(int) queue.Message {
	return func(i int) queue.Message { return queue.Message{Key: fmt.Append(nil, i%keys)} }
}

func (d *desk) storesBuckets() bool {
	end, err := d.state.TokenBucketsEnd()
	require.NoError(d.t, err)
	return end != 0
}

func TestALongRateOutlivesItsHome(t *testing.T) {
	settles := map[string]func(*desk, []Delivery){
		"ack":     (*desk).ack,
		"reject":  (*desk).reject,
		"release": func(d *desk, ds []Delivery) { d.release(ds, ReleaseOptions{}) },
		"ack at the next home": func(d *desk, ds []Delivery) {
			d.restart()
			d.settle(ds, func(r Receipt, by ref) code.Code {
				c, err := d.led.ackWith(r, AckOptions{AcrossHomes: true}, by, moment{d.now, d.stamp()})
				require.NoError(d.t, err)
				return c
			})
		},
		"record": func(d *desk, ds []Delivery) {
			d.led.leaving = true
			d.led.recordDue(d.now, d.stamp())
			d.flush()
			d.restart()
			d.ack(ds)
		},
	}
	for name, settle := range settles {
		t.Run(name, func(t *testing.T) {
			bothOrders(t, func(t *testing.T, o queue.QueueOptions) {
				for _, c := range []queue.GroupConfig{perKey(1, time.Hour), atRate(1, time.Hour, 0)} {
					d := storingDesk(t, o, c)
					d.send(3, of("a"))
					ds := d.all()
					require.Len(t, ds, 1)
					settle(d, ds)
					require.False(t, d.led.limits.matters(d.now), "the partition may go cold")
					d.now += time.Hour - time.Millisecond
					d.restart()
					require.Empty(t, d.all())
					d.now += time.Millisecond
					require.Len(t, d.all(), 1)
				}
			})
		})
	}
}

func TestANewHomeHasTheUnspentBurstOfALongRate(t *testing.T) {
	c := perKey(100, 24*time.Hour)
	c.Limits.RatePerKey.Burst = 100
	d := storingDesk(t, queue.QueueOptions{}, c)
	d.send(20, of("a"))
	d.ack(d.all())
	d.restart()
	d.send(200, of("a"))
	require.Len(t, d.all(), 80)
	d.send(200, of("b"))
	require.Len(t, d.all(), 100)
}

func TestAShortRateCostsNoWrite(t *testing.T) {
	c := perKey(1, 59*time.Second)
	c.Limits.Rate = c.Limits.RatePerKey
	d := storingDesk(t, queue.QueueOptions{}, c)
	d.send(2, of("a"))
	d.ack(d.all())
	require.False(t, d.storesBuckets())
}

func TestAShortRateForgetsNoKey(t *testing.T) {
	const keys = maxBuckets + 1000
	d := storingDesk(t, queue.QueueOptions{}, perKey(1, 30*time.Second))
	d.send(keys, amongKeys(keys))
	for ds := d.receive(MaxReceive); len(ds) > 0; ds = d.receive(MaxReceive) {
		d.ack(ds)
	}
	for i := range keys {
		require.Zero(t, d.led.keyRoom(flowKeyOf(fmt.Append(nil, i)), nil, d.now))
	}
}

func TestAStoredTokenThatWasNotSentComesBack(t *testing.T) {
	d := storingDesk(t, queue.QueueOptions{}, perKey(1, time.Hour))
	d.send(2, of("a"))
	ds := d.all()
	d.now += time.Minute
	d.led.recordDue(d.now, d.stamp())
	d.flush()
	require.True(t, d.storesBuckets())
	d.release(ds, ReleaseOptions{Unsent: true})
	d.restart()
	require.Len(t, d.all(), 1)
}

func TestAFasterRateShortensAStoredWait(t *testing.T) {
	d := storingDesk(t, queue.QueueOptions{}, perKey(1, time.Hour))
	d.send(2, of("a"))
	d.ack(d.all())
	d.configure(perKey(1, time.Second))
	require.Empty(t, d.all())
	d.now += time.Second
	require.Len(t, d.all(), 1)
}

func TestAHoldOutlivesItsHomeUntilItIsLifted(t *testing.T) {
	for hold, key := range map[Hold]flowKey{HoldKey: flowKeyOf([]byte("a")), HoldGroup: 0} {
		d := storingDesk(t, queue.QueueOptions{}, fair)
		d.send(3, of("a"))
		d.release(d.receive(1), ReleaseOptions{Delay: time.Hour, Hold: hold})
		d.restart()
		require.Empty(t, d.all())
		held, err := d.state.Holds(worldGroup, 0, 10)
		require.NoError(t, err)
		require.Len(t, held, 1)

		d.led.liftHolds([]flowKey{key}, d.now)
		lifted := d.led.limits.export([]flowKey{key}, moment{d.now, d.stamp()})
		for _, buckets := range [][]queue.TokenBucket{lifted, held} { // The hold's late copy comes last.
			d.now += 5 * time.Minute
			d.do(&queue.Expire{Stamp: d.stamp(), Group: worldGroup, Epoch: d.led.epoch, Buckets: buckets})
		}
		require.Len(t, d.all(), 2)
		d.restart()
		require.Len(t, d.all(), 2)
	}
}

func TestHoldsAreListedInPagesAndLifted(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], fair)
		r.sendKeys("abcabc")
		releaseWith(t, k, ReleaseOptions{Delay: time.Hour, Hold: HoldKey}, get(t, k, ReceiveRequest{Max: 3})...)
		anHour := func() (time.Duration, error) { return time.Hour, nil }
		require.NoError(t, k.CopyHold(within(time.Second), "g", anHour))
		first, next, err := k.Holds("g", 0, 3)
		require.NoError(t, err)
		rest, next, err := k.Holds("g", next, 3)
		require.NoError(t, err)
		require.Zero(t, next)
		require.Equal(t, HoldInfo{Until: r.stamp() + queue.Hour}, first[0])
		require.ElementsMatch(t, []string{"a", "b", "c"},
			[]string{string(first[1].Key), string(first[2].Key), string(rest[0].Key)})
		for _, step := range []struct {
			what         Lift
			lifted, come int
		}{
			{Lift{Key: []byte("x")}, 0, 0}, {Lift{Key: []byte("b")}, 1, 0}, {Lift{Group: true}, 1, 1},
			{Lift{Group: true}, 0, 0}, {Lift{All: true}, 2, 2},
		} {
			n, err := k.LiftHolds(within(time.Second), "g", step.what)
			require.NoError(t, err)
			require.Equal(t, step.lifted, n)
			require.Len(t, get(t, k, ReceiveRequest{Max: 10}), step.come)
		}
	})
}
