//go:build linux

package measure

import (
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// Random bodies do not compress, and the Raft log gets a bound that it reaches within the run.
func TestFiltersUnmatchedFlood(t *testing.T) {
	const rate, batch, seconds, mib = 10_000, 100, 120, 1 << 20
	if *dispatchBacklog == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-filters`")
	}
	fleet := rig.LayFleet(t, 2, 1)
	for _, h := range fleet.Hosts {
		h.Configure("max_log_bytes: 256MiB\n")
	}
	fleet.StartAll()
	fleet.AwaitReady()
	var refused, next atomic.Int64
	count := func(string, *code.Error) { refused.Add(1) }
	f := dispatchFleet{fleet, fleet.Client(client.Options{OnPublishRefused: count})}
	f.create("q", client.QueueSpec{}, wanting("rare"))
	_, err := f.c.Publish(t.Context(), "q", ofType("rare"))
	require.NoError(t, err)
	f.AwaitCalm()
	refused.Store(0)

	var publishers sync.WaitGroup
	began := time.Now()
	for range 16 {
		publishers.Go(func() {
			for n := next.Add(1); n <= seconds*rate/batch; n = next.Add(1) {
				messages := make([]client.Message, batch)
				for i := range messages {
					messages[i] = ofType("other")
					rand.Read(messages[i].Body)
				}
				<-time.After(time.Until(began.Add(time.Duration(n) * time.Second * batch / rate)))
				_, err := f.c.Publish(t.Context(), "q", messages...)
				assert.NoError(t, err)
			}
		})
	}
	var disk []float64
	for h, tick := f.Full()[0], time.Tick(5*time.Second); len(disk) < seconds/5; {
		<-tick
		store, log := h.Series("tierq_store_disk_bytes")/mib, h.Series("tierq_wal_segment_bytes")/mib
		disk = append(disk, store+log)
		t.Logf("%3d s: %d messages, store %.0f MiB, log %.0f MiB", 5*len(disk), f.Stored("q"), store, log)
	}
	publishers.Wait()
	third := len(disk) / 3
	middle, last := slices.Max(disk[third:2*third]), slices.Max(disk[2*third:])
	t.Logf("%.0f unmatched publishes/s, %d refused; the disk's peak in the last third is %.2f times that of the second",
		seconds*rate/time.Since(began).Seconds(), refused.Load(), last/middle)
	require.Zero(t, refused.Load())
	require.Eventually(t, func() bool {
		g, err := f.Group("q", "g")
		return err == nil && g.Unfinished == 1 && f.Stored("q") <= 1+64*mib/(256+48)
	}, time.Minute, 10*time.Millisecond, "the wanted message stays, and the others keep their bound")
}
