package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

const step jobs.Kind[int] = "step"

// ledger keeps the steps that each key has finished. Every third step fails once.
type ledger struct {
	mu       sync.Mutex
	failed   map[string]bool
	finished map[string][]int
}

func (l *ledger) handle(_ context.Context, job jobs.Job[int]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id := fmt.Sprint(job.Key, job.Payload); job.Payload%3 == 0 && !l.failed[id] {
		l.failed[id] = true
		return errors.New("busy")
	}
	l.finished[string(job.Key)] = append(l.finished[string(job.Key)], job.Payload)
	return nil
}

// steps leaves out a step that came again at once, as it may after a kill.
func (l *ledger) steps(key string) []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Compact(slices.Clone(l.finished[key]))
}

// A worker of a second tenant keeps each key in order in three partitions, while homes move and a host is down.
func TestJobsThroughChangesOfTheFleet(t *testing.T) {
	fleettest.Run(t, testJobsThroughChangesOfTheFleet)
}

func testJobsThroughChangesOfTheFleet(t *testing.T) {
	f, ctx := nodetest.NewFleet(t), t.Context()
	require.NoError(t, f.Client.PutTenant(ctx, &tierqv1.Tenant{Name: "acme"}))
	c, err := client.New(client.Options{Addrs: f.Addrs, Tenant: "acme"})
	require.NoError(t, err)
	defer c.Close(ctx)
	require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{Partitions: 3, KeyOrder: true}))
	require.NoError(t, c.EnsureGroup(ctx, "q", "g", client.GroupSpec{Backoff: 100 * time.Millisecond}))

	l := &ledger{failed: map[string]bool{}, finished: map[string][]int{}}
	w := jobs.Worker{
		Queue: "q", Group: "g", Routes: []jobs.Route{step.Handle(l.handle)},
		Consume: client.ConsumeOptions{Concurrency: 4}, Logger: slog.New(slog.DiscardHandler),
	}
	start := func() func() { return f.Go(func(ctx context.Context) error { return w.Run(ctx, c) }) }
	keys := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	var all []int
	partitions := map[uint32]bool{}
	enqueue := func() {
		for range 3 {
			all = append(all, len(all))
			for _, key := range keys {
				at, err := step.EnqueueWith(ctx, jobs.Queue{Client: c, Name: "q"}, len(all)-1, jobs.Options{Key: key})
				require.NoError(t, err)
				partitions[at.Partition] = true
			}
		}
	}

	stop := start()
	for _, home := range []uint64{2, 1} {
		enqueue()
		_, err := c.MoveGroup(ctx, "q", "g", home)
		require.NoError(t, err)
	}
	enqueue()
	f.Kill(1)
	enqueue()
	stop() // A worker also stops and starts while the host is down.
	defer start()()
	enqueue()

	for range len(all)/3 + 1 { // Each round ends a backoff of each key.
		f.WaitIdleIn("acme", "q", "g")
		f.Advance(time.Second)
	}
	for _, key := range keys {
		assert.Equal(t, all, l.steps(key), key)
	}
	assert.Len(t, partitions, 3)
}
