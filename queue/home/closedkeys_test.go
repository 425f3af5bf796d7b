package home

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

var inKeyOrder = queue.QueueOptions{Ordering: queue.OrderKey}

// countedLookups counts the reads of single buckets.
type countedLookups struct {
	bucketReader
	n int
}

func (c *countedLookups) TokenBucket(id queue.GroupID, hash uint64) (queue.TokenBucket, error) {
	c.n++
	return c.bucketReader.TokenBucket(id, hash)
}

// scanTo reads the first pages of a new home, and hands nothing out. It spills after each, so the buckets are loaded
// with the second page.
func (d *desk) scanTo(page int) {
	for lv := d.led.levels.at(0); lv.pages < page; {
		require.NoError(d.t, d.led.readScan(lv, d.led.lastOf(lv), d.now, d.stamp()))
		for e := lv.fresh.pop(); e != nil; e = lv.fresh.pop() {
			e.deadline = d.led.limits.keyOpensAt(e.flow, 0)
			d.led.closed.push(e)
		}
		d.led.spill(d.now, d.stamp())
	}
}

func TestANewHomeCrossesWaitingKeysWithFewLookups(t *testing.T) {
	const keys, delayed = 10_000, 500
	d := storingDesk(t, inKeyOrder, perKey(1, time.Hour))
	for range 3 {
		d.send(keys, amongKeys(keys))
	}
	require.Equal(t, keys, d.consume())
	d.send(2*delayed, func(i int) queue.Message {
		return queue.Message{Key: fmt.Append(nil, "late", i/2), VisibleAt: stampAfter(d.stamp(), time.Minute)}
	})
	d.send(1, of("new"))

	d.restart()
	lookups := &countedLookups{bucketReader: d.led.limits.store.reader}
	d.led.limits.store.reader = lookups
	d.scanTo(1)
	require.Equal(t, 1, d.consume())
	require.Less(t, lookups.n, keys/10)
	require.Empty(t, d.led.limits.store.closed.list, "the cache ends with the scan")
	require.Equal(t, queue.Account{Ready: keys, Throttled: keys, Blocked: keys, Delayed: 2 * delayed}, d.account())

	d.now += time.Minute
	require.Equal(t, delayed, d.consume())
	d.now += 59*time.Minute - time.Millisecond
	require.Zero(t, d.consume())
	d.now += time.Millisecond
	ds := d.all()
	require.Len(t, ds, keys)
	for _, a := range addresses(ds) {
		require.LessOrEqual(t, a, queue.Address(2*keys), "each key's second message")
	}
}

func TestAKeyThatOpensDuringTheScanIsNotPassed(t *testing.T) {
	const pages, keys = 4, 4 * readAhead
	last := flowKeyOf(fmt.Append(nil, keys-1))
	for page := 1; page <= 2; page++ {
		t.Run(fmt.Sprint("lift after page ", page), func(t *testing.T) {
			d := storingDesk(t, inKeyOrder, queue.GroupConfig{})
			d.send(keys, amongKeys(keys))
			for i := range keys {
				d.led.limits.hold(flowKeyOf(fmt.Append(nil, i)), nil, d.now+time.Hour, d.now)
			}
			held := d.led.limits.export(d.led.limits.unsavedKeys(), moment{d.now, d.stamp()})
			d.do(&queue.Expire{Stamp: d.stamp(), Group: worldGroup, Epoch: d.led.epoch, Buckets: held})
			d.restart()
			d.scanTo(page)
			require.Equal(t, page == 2, d.led.limits.store.closed.find(last) != nil)
			d.led.liftHolds([]flowKey{last}, d.now)
			d.scanTo(pages)
			require.Equal(t, []queue.Address{keys}, addresses(d.all()))
		})
	}
	t.Run("faster rate", func(t *testing.T) {
		d := storingDesk(t, inKeyOrder, perKey(1, time.Hour))
		d.send(2*keys, amongKeys(keys))
		require.Equal(t, keys, d.consume())
		d.restart()
		d.scanTo(2)
		require.NotNil(t, d.led.limits.store.closed.find(last))
		d.configure(perKey(1, time.Minute))
		d.scanTo(pages)
		require.Zero(t, d.consume())
		d.now += time.Minute
		require.Equal(t, keys, d.consume())
	})
}
