//go:build linux

package measure

import (
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var historyJobs = flag.Int("history", 0, "measure the histories of so many failing jobs")

const historyAttempts = 5

// historyUse is what one host uses, in bytes.
type historyUse struct{ history, store, log, memory, resident int64 }

func (u historyUse) String() string {
	return fmt.Sprintf("histories %s, store %s, Raft log %s, memory in use %s, resident %s",
		mib(u.history), mib(u.store), mib(u.log), mib(u.memory), mib(u.resident))
}

func historyUseOf(h *rig.Host) historyUse {
	stats, err := h.Stats("q")
	require.NoError(h.Fleet.T, err)
	return historyUse{
		history: int64(stats.Partitions[0].History), resident: residentOf(h),
		store: int64(h.Series("tierq_store_disk_bytes")), log: int64(h.Series("tierq_wal_segment_bytes")),
		memory: int64(h.Series("tierq_memory_used_bytes")),
	}
}

// Every job fails five times with its own stack, becomes a dead letter, and is purged. The hosts have the memory of a
// small machine.
func TestHistoryCost(t *testing.T) {
	n := *historyJobs
	if n == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-history`")
	}
	fleet := rig.LayFleet(t, 2, 1)
	for _, h := range fleet.Hosts {
		h.Configure("memory_bytes: 512MiB\nmax_log_bytes: 256MiB\n")
	}
	fleet.StartAll()
	fleet.AwaitReady()
	f := dispatchFleet{fleet, fleet.Client(client.Options{})}
	f.create("q", client.QueueSpec{}, client.GroupSpec{
		MaxAttempts: historyAttempts, Delays: []time.Duration{time.Millisecond}, Lease: 5 * time.Minute,
	})
	h := f.HomeHost("q", "g")
	t.Log("empty:", historyUseOf(h))
	f.fill("q", n, func(int) client.Message { return client.Message{} })
	t.Log("filled:", historyUseOf(h))

	var failures atomic.Int64
	var workers sync.WaitGroup
	stacks, total, began := randomStacks(), int64(historyAttempts*n), time.Now()
	for range 4 {
		workers.Go(func() {
			for stubs := h.Stubs(); failures.Load() < total && !t.Failed(); {
				failures.Add(failBatch(t, stubs, stacks))
			}
		})
	}
	var peak historyUse
	for tick := time.Tick(2 * time.Second); failures.Load() < total && !t.Failed(); <-tick {
		u := historyUseOf(h)
		peak = historyUse{max(peak.history, u.history), max(peak.store, u.store), max(peak.log, u.log),
			max(peak.memory, u.memory), max(peak.resident, u.resident)}
	}
	workers.Wait()
	t.Logf("%d failures at %.0f/s; peak: %v", failures.Load(), float64(total)/time.Since(began).Seconds(), peak)
	t.Log("all dead:", historyUseOf(h))
	require.LessOrEqual(t, peak.history, int64(64<<20))
	newest, err := f.c.GetJob(t.Context(), fmt.Sprint("q/0/", n))
	require.NoError(t, err)
	require.Len(t, newest.Job.History, historyAttempts)

	purged, err := f.c.PurgeDeadLetters(t.Context(), "q", "g")
	require.NoError(t, err)
	require.EqualValues(t, n, purged)
	require.Zero(t, historyUseOf(h).history)
	began = time.Now()
	assert.Eventually(t, func() bool { return historyUseOf(h).store < peak.store/10 }, 5*time.Minute, time.Second)
	t.Logf("%.0f s after the purge: %v", time.Since(began).Seconds(), historyUseOf(h))
}

// randomStacks returns texts of 4 KiB that do not compress. Neighbouring jobs get different ones.
func randomStacks() (stacks [16]string) {
	for i := range stacks {
		b := make([]byte, 3<<10)
		rand.Read(b)
		stacks[i] = base64.StdEncoding.EncodeToString(b)
	}
	return stacks
}

// failBatch receives messages and nacks each with its stack. It returns the number of nacks.
func failBatch(t *testing.T, stubs rig.Stubs, stacks [16]string) int64 {
	got, err := stubs.Group.Receive(t.Context(), connect.NewRequest(&tierqv1.ReceiveRequest{
		Queue: "q", Group: "g", MaxMessages: 250, WaitMs: new(uint32(500)), Forward: true,
	}))
	if !assert.NoError(t, err) {
		return 0
	}
	var receipts [len(stacks)][]string
	for _, m := range got.Msg.Messages {
		i := m.Address % uint64(len(stacks))
		receipts[i] = append(receipts[i], m.Receipt)
	}
	var nacks sync.WaitGroup
	for i, list := range receipts {
		if len(list) == 0 {
			continue
		}
		nacks.Go(func() {
			_, err := stubs.Group.Nack(t.Context(), connect.NewRequest(&tierqv1.NackRequest{
				Queue: "q", Group: "g", Receipts: list, Reason: "fetch failed", Detail: stacks[i], Forward: true,
			}))
			assert.NoError(t, err)
		})
	}
	nacks.Wait()
	return int64(len(got.Msg.Messages))
}
