//go:build linux && integration

package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

func newSingleServer(t *testing.T) *rig.Fleet {
	t.Helper()
	f := rig.LayFleet(t, 1, 0)
	h := f.Host(1)
	h.Flags = []string{"--single", "--data", h.Dir, "--api", h.API, "--admin", h.Admin}
	h.Restart()
	return f
}

// backstage is a queue and its group $default as a program sees them, beside the console.
type backstage struct {
	t    *testing.T
	c    *client.Client
	name string
}

func (q backstage) create(partitions uint32, o *tierqv1.QueueOptions) backstage {
	q.t.Helper()
	req := &tierqv1.CreateQueueRequest{Name: q.name, Partitions: partitions, Options: o}
	rig.Eventually(q.t, rig.ReadyWithin, "create "+q.name, func() error {
		_, err := q.c.CreateQueue(q.t.Context(), req)
		return err
	})
	return q
}

func (q backstage) publish(messages ...client.Message) {
	q.t.Helper()
	stored, err := q.c.Publish(q.t.Context(), q.name, messages...)
	require.NoError(q.t, err)
	for _, p := range stored {
		require.Nil(q.t, p.Err)
	}
}

// take receives n messages and holds them until the test ends.
func (q backstage) take(n int, consumer string) (all []*client.Delivery) {
	q.t.Helper()
	rig.Eventually(q.t, rig.ReadyWithin, fmt.Sprintf("%d messages of %s", n, q.name), func() error {
		o := client.ReceiveOptions{Max: n - len(all), Wait: client.NoWait, Lease: time.Hour, Consumer: consumer}
		more, err := q.c.Receive(q.t.Context(), q.name, "", o)
		if all = append(all, more...); len(all) < n {
			return fmt.Errorf("%d have come; last error: %v", len(all), err)
		}
		return nil
	})
	return all
}

func (q backstage) reject(d *client.Delivery, reason string) {
	q.t.Helper()
	settled, err := q.c.Reject(q.t.Context(), q.name, "", reason, d.Receipt)
	require.NoError(q.t, err)
	require.Nil(q.t, settled[0].Err)
}

// populate gives an empty queue a dead letter, a held message, a waiting one and a delayed one, all like m.
func (q backstage) populate(m client.Message, consumer, reason string) {
	q.t.Helper()
	later := m
	later.Delay = time.Hour
	q.publish(m, m, m, later)
	q.reject(q.take(1, consumer)[0], reason)
	q.take(1, consumer)
}

// deadByReason counts the dead letters of all partitions.
func (q backstage) deadByReason() map[string]int {
	q.t.Helper()
	counts := map[string]int{}
	for req := (&tierqv1.ListDeadLettersRequest{Queue: q.name}); ; {
		list, err := q.c.FindDeadLetters(q.t.Context(), req)
		require.NoError(q.t, err)
		for _, d := range list.DeadLetters {
			counts[d.Reason]++
		}
		if list.NextAddress == 0 {
			return counts
		}
		req.FromAddress, req.FromPartition = list.NextAddress, list.NextPartition
	}
}

func (q backstage) options() *tierqv1.QueueOptions {
	q.t.Helper()
	described, err := q.c.DescribeQueue(q.t.Context(), q.name)
	require.NoError(q.t, err)
	return described.Options
}

// group returns nil if the queue has no such group.
func (q backstage) group(name string) *tierqv1.Group {
	q.t.Helper()
	groups, err := q.c.ListGroups(q.t.Context(), q.name)
	require.NoError(q.t, err)
	for _, g := range groups {
		if g.Name == name {
			return g
		}
	}
	return nil
}

func (q backstage) stored() []*tierqv1.BrowsedMessage {
	q.t.Helper()
	list, err := q.c.Browse(q.t.Context(), &tierqv1.BrowseRequest{Queue: q.name})
	require.NoError(q.t, err)
	return list.Messages
}

func (q backstage) delayed() []*tierqv1.DelayedMessage {
	q.t.Helper()
	list, err := q.c.ListDelayed(q.t.Context(), &tierqv1.ListDelayedRequest{Queue: q.name})
	require.NoError(q.t, err)
	return list.Messages
}

// holds waits for an effect. A host other than the one that has answered can learn of it a moment later.
func holds(t *testing.T, what string, cond func() bool) {
	t.Helper()
	rig.Eventually(t, rig.ReadyWithin, what, func() error {
		if !cond() {
			return rig.ErrNotYet
		}
		return nil
	})
}
