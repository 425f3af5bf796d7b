//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var paceFlag = flag.Duration("pace", 0, "how long each remover is measured under 20,000 publishes a second")

// paceRate is in messages a second, and paceBatch the messages of one publish.
const paceRate, paceBatch = 20_000, 200

// paceRow is a queue in which one kind of housekeeping must remove all that comes.
type paceRow struct {
	options *tierqv1.QueueOptions
	message func(n int, m *client.Message)
	handler client.Handler // nil: no consumer
}

// TestRemoversKeepPace prints, for each remover, the tenant's charged bytes in the last third of a run against those in
// the middle third. The charge covers messages, dedup ids and delays.
func TestRemoversKeepPace(t *testing.T) {
	if *paceFlag == 0 {
		t.Skip("a measurement: run `make measure NAME=pace`")
	}
	for name, row := range map[string]paceRow{
		"ttl":       {options: &tierqv1.QueueOptions{TtlMs: 2000}},
		"retention": {options: &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 2000}},
		"delays": {
			message: func(_ int, m *client.Message) { m.Delay, m.TTL = time.Second, time.Second },
		},
		"dedup": {
			options: &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 2000, DedupMs: 2000},
			message: func(n int, m *client.Message) { m.DedupID = fmt.Append(nil, n) },
		},
		"stragglers": {
			handler: func(_ context.Context, d *client.Delivery) error {
				if d.Address%1000 == 1 && d.Attempt == 1 {
					return &client.NackAfter{Delay: 10 * time.Second}
				}
				return nil
			},
		},
	} {
		t.Run(name, row.measure)
	}
	t.Run("letters", measureLetters)
}

// measureLetters makes dead letters as fast as consumers can while their target is full, and then lets them go.
func measureLetters(t *testing.T) {
	const n = 200_000
	f := rig.NewFleet(t, 2, 1)
	c, ctx := f.Client(client.Options{}), t.Context()
	f.CreateQueue(c, "q", nil)
	f.CreateQueue(c, "letters", &tierqv1.QueueOptions{MaxMessages: 1})
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{
		Queue: "q", Name: "g", Config: &tierqv1.GroupConfig{DeadLetterQueue: "letters"},
	})
	fillQueue(f, c, "q", n)
	began := time.Now()
	settleByCalls(f, c, "q", "g", n, 500, func(receipts []string) ([]client.Settled, error) {
		return c.Reject(ctx, "q", "g", "no", receipts...)
	})
	died := time.Since(began)
	target, err := f.Describe("letters")
	require.NoError(t, err)
	target.Options.MaxMessages = 0
	began = time.Now()
	_, err = c.ConfigureQueue(ctx, "letters", target.Options)
	require.NoError(t, err)
	rig.Eventually(t, 2**paceFlag, "all letters are copied", func() error {
		if left := f.GroupStatsOf(f.Host(1), "q", "g").Counters.Dead; left > 0 {
			return fmt.Errorf("%d are left", left)
		}
		return nil
	})
	copied := time.Since(began)
	t.Logf("%.0f/s are copied, %.2f × as fast as they died", n/copied.Seconds(), died.Seconds()/copied.Seconds())
}

func (row paceRow) measure(t *testing.T) {
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "q", row.options)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	if row.handler != nil {
		running.Go(func() {
			// A worker waits for the answer to a nack.
			_ = c.Consume(ctx, "q", "g", row.handler, client.ConsumeOptions{Concurrency: 16, MaxInFlight: 4096})
		})
	}
	rate := make(chan float64, 1)
	running.Go(func() { rate <- row.publish(ctx, t, c) })

	tenant := func() *tierqv1.Tenant {
		list, err := c.ListTenants(ctx)
		require.NoError(t, err)
		return list[0]
	}
	var sums [3]float64
	const samples = 90
	tick := time.NewTicker(*paceFlag / samples)
	defer tick.Stop()
	for i := range samples {
		<-tick.C
		sums[3*i/samples] += float64(tenant().ChargedBytes) / (samples / 3)
	}
	reached := <-rate
	ended := time.Now()
	defer func() {
		t.Logf("%.0f/s; %.1f MiB in the middle third, and %.2f × that in the last; empty %v after the last publish",
			reached, sums[1]/(1<<20), sums[2]/sums[1], time.Since(ended).Round(100*time.Millisecond))
	}()
	rig.Eventually(t, 2**paceFlag, "everything is given back", func() error {
		if left := tenant().ChargedBytes; left > 1<<10 {
			return fmt.Errorf("%d bytes are charged", left)
		}
		return nil
	})
}

// publish sends bodies of 256 bytes at paceRate, and returns the rate that it has reached.
func (row paceRow) publish(ctx context.Context, t *testing.T, c *client.Client) float64 {
	noise := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	began, window := time.Now(), make(chan struct{}, 64)
	var answers sync.WaitGroup
	n := 0
	for ; n < int(paceFlag.Seconds())*paceRate && ctx.Err() == nil; n += paceBatch {
		<-time.After(time.Until(began.Add(time.Duration(n) * time.Second / paceRate)))
		batch := make([]client.Message, paceBatch)
		for i := range batch {
			if batch[i].Body = noise[(n+i)%4096*256:][:256]; row.message != nil {
				row.message(n+i, &batch[i])
			}
		}
		window <- struct{}{}
		answers.Go(func() {
			if _, err := c.Publish(ctx, "q", batch...); err != nil && ctx.Err() == nil {
				t.Errorf("publish: %v", err)
			}
			<-window
		})
	}
	answers.Wait()
	return float64(n) / time.Since(began).Seconds()
}
