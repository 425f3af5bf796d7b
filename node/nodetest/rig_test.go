package nodetest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const day = 24 * time.Hour

// rig is the queue q with the group g.
type rig struct {
	*Fleet
	t *testing.T
}

func newRig(t *testing.T, open func(testing.TB) *Fleet, q client.QueueSpec, g client.GroupSpec) rig {
	t.Helper()
	r := rig{open(t), t}
	require.NoError(t, r.Client.EnsureQueue(t.Context(), "q", q))
	require.NoError(t, r.Client.EnsureGroup(t.Context(), "q", "g", g))
	return r
}

func (r rig) publish(m client.Message) client.Published {
	r.t.Helper()
	out, err := r.Client.Publish(r.t.Context(), "q", m)
	require.NoError(r.t, err)
	return out[0]
}

// spread publishes a message into each partition.
func (r rig) spread(partitions uint32, m client.Message) {
	r.t.Helper()
	for p := range partitions {
		_, err := r.Client.PublishWith(r.t.Context(), "q", client.PublishOptions{Partition: &p}, m)
		require.NoError(r.t, err)
	}
}

// receive asks each partition once, without a wait.
func (r rig) receive(partitions uint32) (all []*client.Delivery) {
	r.t.Helper()
	for p := range partitions {
		ds, err := r.Client.Receive(r.t.Context(), "q", "g",
			client.ReceiveOptions{Max: 100, Wait: client.NoWait, Partition: &p})
		require.NoError(r.t, err)
		all = append(all, ds...)
	}
	return all
}

func (r rig) group() *tierqv1.Group {
	r.t.Helper()
	groups, err := r.Client.ListGroups(r.t.Context(), "q")
	require.NoError(r.t, err)
	return groups[slices.IndexFunc(groups, func(g *tierqv1.Group) bool { return g.Name == "g" })]
}

func (r rig) consume(h client.Handler) (stop func()) {
	return r.Go(func(ctx context.Context) error { return r.Client.Consume(ctx, "q", "g", h, client.ConsumeOptions{}) })
}

func (r rig) awaitWaiter() {
	r.t.Helper()
	require.Eventually(r.t, func() bool { return r.group().WaitingReceives > 0 }, patience, time.Millisecond)
}

// doomed is a test whose failure is looked at.
type doomed struct {
	testing.TB
	mu       sync.Mutex
	said     []string
	failed   bool
	cleanups []func()
}

// runDoomed runs a test and its cleanups, and returns what the test has printed.
func runDoomed(t *testing.T, test func(testing.TB)) string {
	d := &doomed{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		test(d)
	}()
	<-done
	for _, cleanup := range slices.Backward(d.cleanups) {
		cleanup()
	}
	return strings.Join(d.said, "\n")
}

func (d *doomed) Cleanup(f func()) { d.cleanups = append(d.cleanups, f) }
func (d *doomed) Failed() bool     { return d.failed }

func (d *doomed) Logf(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.said = append(d.said, fmt.Sprintf(format, args...))
}

func (d *doomed) Error(args ...any) {
	d.Logf("%s", fmt.Sprint(args...))
	d.failed = true
}

func (d *doomed) Fatal(args ...any) {
	d.Error(args...)
	runtime.Goexit()
}
