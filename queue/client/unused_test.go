package client

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client/clienttest"
)

// leapingClock is the process's clock, some days ahead.
type leapingClock struct{ ahead atomic.Int64 }

func (c *leapingClock) Now() time.Time                         { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *leapingClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

func TestUnusedQueuesAreForgotten(t *testing.T) { fleettest.Run(t, testUnusedQueuesAreForgotten) }

func testUnusedQueuesAreForgotten(t *testing.T) {
	for producer, streams := range map[uint64]int{0: 3, 7: 5} {
		f, clock := clienttest.New(t, 1), &leapingClock{}
		c, ctx := publisher(t, f, Options{Clock: clock, ProducerID: producer})
		publish := func(queue string) {
			_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: queue})
			require.NoError(t, err)
			_, err = c.Publish(ctx, queue, Message{Body: []byte("later")})
			require.NoError(t, err)
		}
		for _, queue := range []string{"a", "b", "c"} {
			publish("busy")
			clock.ahead.Add(int64(unusedFor))
			publish(queue)
		}
		c.mu.Lock()
		queues, kept := slices.Sorted(maps.Keys(c.placers)), len(c.streams)
		c.mu.Unlock()
		require.Equal(t, []string{"b", "busy", "c"}, queues)
		require.Equal(t, streams, kept)

		publish("q") // whose partition still knows the producer's first seq
		require.Equal(t, []string{"first", "later"}, f.Bodies("q"))
	}
}
