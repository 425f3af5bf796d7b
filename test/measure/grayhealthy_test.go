//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var grayHealthyFlag = flag.Duration("gray-healthy", 0,
	"the duration of the load on each layout in TestGrayHealthyFleet, which does not run without it")

// sicknessEvents are the events of a host that is taken for sick, or loses work for that reason.
var sicknessEvents = []string{"host-sick", "leader-evicted", "home-evicted", "home-silent"}

const (
	fullLoadPartitions = 6
	fullLoadProducers  = 8
	fullLoadConsumers  = 2
	fullLoadBatch      = 100
	fullLoadBodyBytes  = 256
	// fullLoadBacklog makes the producers wait for the consumers, so that a long run does not fill the disk.
	fullLoadBacklog = 200_000
)

// TestGrayHealthyFleet loads a fleet without a fault as fast as it goes. No host may be taken for sick.
func TestGrayHealthyFleet(t *testing.T) {
	rig.NeedsProcesses(t)
	if *grayHealthyFlag <= 0 {
		t.Skip("takes long: ask for it with -gray-healthy=10m")
	}
	for _, full := range []int{3, 2} {
		t.Run(fmt.Sprint(full, " full"), func(t *testing.T) {
			f := rig.NewFleet(t, full, 3-full)
			what := fmt.Sprintf("healthy fleet, %s, %v", layoutOf(f), *grayHealthyFlag)
			l := &fullLoad{f: f}
			l.run(*grayHealthyFlag)
			account.Measured(t, "%s: %.0f messages/s, %d failed publishes", what,
				float64(l.published.Load())/grayHealthyFlag.Seconds(), l.failed.Load())
			for _, name := range sicknessEvents {
				var events []map[string]any
				for _, h := range f.Hosts {
					events = append(events, h.Events(name)...)
				}
				account.Measured(t, "%s: %d times %s (target 0)", what, len(events), name)
				assert.Zero(t, len(events), "%s; the first ones: %v", name, events[:min(len(events), 5)])
			}
		})
	}
}

// fullLoad is producers and consumers of one queue that never pause. It only counts: an account of each message would
// not fit into memory.
type fullLoad struct {
	f                          *rig.Fleet
	published, failed, handled atomic.Int64
}

// run publishes for a duration, and returns when the group has acked all messages.
func (l *fullLoad) run(duration time.Duration) {
	t, c := l.f.T, l.f.Client(client.Options{})
	_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "q", Partitions: fullLoadPartitions})
	require.NoError(t, err)
	l.f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})

	var consumers, producers sync.WaitGroup
	consuming, stop := context.WithCancel(t.Context())
	defer consumers.Wait()
	defer stop()
	for range fullLoadConsumers {
		c := l.f.Client(client.Options{})
		consumers.Go(func() { l.consume(consuming, c) })
	}
	end := time.Now().Add(duration)
	for i := range fullLoadProducers {
		c := l.f.Client(client.Options{})
		producers.Go(func() { l.produce(c, rand.NewChaCha8([32]byte{byte(i)}), end) })
	}
	producers.Wait()
	require.Positive(t, l.published.Load())
	rig.Eventually(t, 5*rig.ReadyWithin, "the group has acked everything", rig.Sparingly(func() error {
		g, err := l.f.Group("q", "g")
		if err == nil && (g.Unfinished != 0 || g.Acked < uint64(l.published.Load())) {
			return fmt.Errorf("%d published, %d acked, %d unfinished", l.published.Load(), g.Acked, g.Unfinished)
		}
		return err
	}))
}

func (l *fullLoad) produce(c *client.Client, noise *rand.ChaCha8, end time.Time) {
	hasRoom := func() error {
		if l.published.Load()-l.handled.Load() > fullLoadBacklog {
			return rig.ErrNotYet
		}
		return nil
	}
	for time.Now().Before(end) && rig.Poll(time.Until(end), hasRoom) == nil {
		batch := make([]client.Message, fullLoadBatch)
		for i := range batch {
			batch[i].Body = make([]byte, fullLoadBodyBytes)
			_, _ = noise.Read(batch[i].Body)
		}
		if _, err := c.Publish(l.f.T.Context(), "q", batch...); err != nil {
			l.failed.Add(1)
		} else {
			l.published.Add(fullLoadBatch)
		}
	}
}

func (l *fullLoad) consume(ctx context.Context, c *client.Client) {
	assert.NoError(l.f.T, c.Consume(ctx, "q", "g", func(context.Context, *client.Delivery) error {
		l.handled.Add(1)
		return nil
	}, client.ConsumeOptions{Concurrency: 16, MaxInFlight: 4096}))
}
