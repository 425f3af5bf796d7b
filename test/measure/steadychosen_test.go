//go:build linux

package measure

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// startChosen has filters and schedules. No group wants half of the messages. One group has no consumer, and a filter
// that keeps changing.
func (s *steady) startChosen(c *client.Client) {
	ctx, group := s.T.Context(), s.tireless()
	l := s.lane(c, newTally("chosen", s.seed, 50, 500, 5000),
		client.QueueSpec{Partitions: 2, MaxMessages: 20_000, KeepUnmatched: 2 * time.Second}, group)
	group.Filter = []string{"type=wanted"}
	require.NoError(s.T, c.EnsureGroup(ctx, l.name, steadyGroup, *group))
	wanted := func(id uint64) bool { return l.draw(id, 'w', 2) == 0 }
	s.repeat("publish to "+l.name, 4, s.messages/100, func(uint64) error {
		ids, err := l.publish(c, 50, func(id uint64, m *client.Message) {
			if wanted(id) {
				m.Headers = []client.Header{{Name: "type", Value: []byte("wanted")}}
			}
		})
		for _, id := range ids {
			if !wanted(id) {
				l.end(id)
			}
		}
		return err
	})
	l.consume(l.name, func(_ context.Context, id uint64, _ *client.Delivery) error {
		if !wanted(id) {
			s.check("consume "+l.name, fmt.Errorf("the filter has let message %d through", id))
		}
		return nil
	})
	s.repeat("change a filter", 1, s.lives, func(n uint64) error {
		return s.steps(func(ctx context.Context) error {
			return c.EnsureGroup(ctx, l.name, "idle",
				client.GroupSpec{Filter: []string{fmt.Sprint("type=", n)}, ReplaceFilter: true})
		})
	})
	s.startSchedules(c, l.name)
}

// startSchedules runs one schedule for as long as the load, and others briefly.
func (s *steady) startSchedules(c *client.Client, queue string) {
	group, each := s.tireless(), client.ScheduleSpec{Every: time.Second, Missed: client.MissedAll}
	group.Filter = []string{"tierq-schedule=*"}
	require.NoError(s.T, c.EnsureGroup(s.T.Context(), queue, "timer", *group))
	put := func(name string) step {
		return func(ctx context.Context) error { return c.EnsureSchedule(ctx, queue, name, each) }
	}
	remove := func(name string) step {
		return func(ctx context.Context) error {
			if err := c.DeleteSchedule(ctx, queue, name); !code.Is(err, code.UnknownSchedule) {
				return err
			}
			return nil
		}
	}
	s.repeat("a short-lived schedule", 2, s.lives, func(n uint64) error {
		return s.steps(put(fmt.Sprint("brief-", n)), remove(fmt.Sprint("brief-", n)))
	})
	require.NoError(s.T, s.steps(put("lasting")))
	s.creators.Go(func() {
		<-s.loading.Done()
		s.check("delete the schedule", s.steps(remove("lasting")))
	})
	var fired firedTimes
	s.T.Cleanup(func() {
		if !s.T.Failed() {
			s.T.Logf("%d times have fired", fired.requireEachOnce(s.T))
		}
	})
	s.consumers.Go(func() {
		err := c.Consume(s.running, queue, "timer", func(_ context.Context, d *client.Delivery) error {
			if string(d.Key) == "lasting" {
				fired.note(d)
			}
			return nil
		}, client.ConsumeOptions{DrainTimeout: time.Second})
		s.check("consume the timer", err)
	})
}

// firedTimes has the scheduled time of each message of a schedule that fires every second.
type firedTimes struct {
	mu        sync.Mutex
	byAddress map[uint64]int64
}

func (f *firedTimes) note(d *client.Delivery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byAddress == nil {
		f.byAddress = map[uint64]int64{}
	}
	f.byAddress[d.Address] = d.Scheduled().Unix()
}

func (f *firedTimes) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.byAddress)
}

// requireEachOnce demands that the times rise by a second from each address to the next.
func (f *firedTimes) requireEachOnce(t *testing.T) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	addresses := slices.Sorted(maps.Keys(f.byAddress))
	require.NotEmpty(t, addresses, "the schedule has not fired")
	for i, a := range addresses {
		require.Equal(t, f.byAddress[addresses[0]]+int64(i), f.byAddress[a], "the time of message %d", a)
	}
	return len(addresses)
}
