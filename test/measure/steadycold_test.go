//go:build linux

package measure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	// Each of the seldomQueues gets a message every seldomEvery. That is enough time to go cold and stay so.
	seldomQueues = 24
	seldomEvery  = 8 * time.Second
	// seldomBytes is the largest of those messages. The first cut of a cold log adds a snapshot's files for good, so
	// every log must reach its limit within the first third of a run.
	seldomBytes = 200_000
)

// coldWatch follows which queues run on host 1.
type coldWatch struct {
	mu      sync.Mutex
	running map[string]bool
	looks   int
	wakes   int // of the queues that stay
}

func (w *coldWatch) look(h *rig.Host) error {
	now, err := h.RunningQueues()
	if err != nil {
		return nil // The host restarts.
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range seldomQueues {
		if name := seldomName(i); now[name] && w.looks > 0 && !w.running[name] {
			w.wakes++
		}
	}
	w.running = now
	w.looks++
	return nil
}

func (w *coldWatch) last() (running map[string]bool, looks, wakes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.running), w.looks, w.wakes
}

func seldomName(i int) string { return fmt.Sprint("seldom-", i) }

// startCold adds queues that go cold and wake all the time, and others that are deleted cold or unborn. A consumer
// waits at each queue that stays, and every third message is delayed until its queue is cold.
func (s *steady) startCold() {
	s.serve("watch the cold queues", 500*time.Millisecond, func() error { return s.cold.look(s.Host(1)) })
	var lanes []lane
	for i := range seldomQueues {
		spec := client.QueueSpec{Partitions: uint32(1 + i%2), KeyOrder: i%3 == 0}
		l := s.lane(s.operator, newTally(seldomName(i), s.seed, 50, seldomBytes, 100), spec, s.tireless())
		l.consume(l.name, nil)
		lanes = append(lanes, l)
	}
	s.repeat("publish to a cold queue", 4, seldomQueues/seldomEvery.Seconds(), func(n uint64) error {
		l := lanes[n%seldomQueues]
		_, err := l.publish(l.c, 1, func(id uint64, m *client.Message) {
			if m.Key = fmt.Append(nil, id); id%3 == 0 {
				m.Delay = seldomEvery / 2
			}
		})
		return err
	})
	s.repeat("a queue that is deleted cold", 16, s.lives, s.coldLife)
}

// coldLife is the life of a queue that is never used, or is deleted when it has gone cold with a message.
func (s *steady) coldLife(n uint64) error {
	queue, c := fmt.Sprint("cold-", n), s.operator
	all := []step{func(ctx context.Context) error { return c.EnsureQueue(ctx, queue, client.QueueSpec{}) }}
	var published int // the looks by then
	if n%3 > 0 {
		all = append(all,
			func(ctx context.Context) error { return c.EnsureGroup(ctx, queue, steadyGroup, client.GroupSpec{}) },
			func(ctx context.Context) error {
				_, err := c.Publish(ctx, queue, client.Message{Body: []byte("stays"), TTL: time.Hour})
				_, published, _ = s.cold.last()
				return err
			},
			func(context.Context) error {
				if running, looks, _ := s.cold.last(); running[queue] || looks < published+2 {
					return fmt.Errorf("%w: %s does not go cold", rig.ErrNotYet, queue)
				}
				return nil
			})
	}
	return s.steps(append(all, func(ctx context.Context) error { return gone(c.DeleteQueue(ctx, queue)) })...)
}

// requireWakes demands that a quarter of the publishes to the queues that stay have met a cold queue.
func (s *steady) requireWakes(took time.Duration) {
	_, _, wakes := s.cold.last()
	s.T.Logf("%d times a cold queue was seen to wake", wakes)
	require.GreaterOrEqual(s.T, wakes, int(took/seldomEvery)*seldomQueues/4)
}

// awaitEmptyCold is awaitEmpty for partitions that may have no series.
func (s *steady) awaitEmptyCold() {
	for _, c := range s.clients {
		queues, err := c.ListQueues(s.T.Context(), "")
		require.NoError(s.T, err)
		for _, listed := range queues {
			rig.Eventually(s.T, steadyPatience, listed.Name+" has removed what is finished", func() error {
				q, err := c.DescribeQueue(s.T.Context(), listed.Name)
				if err == nil && q.Messages > 0 && q.Name != "log" {
					return errors.New("it stores messages")
				}
				return err
			})
		}
	}
}
