//go:build linux

package fault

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
)

var paceFlag = flag.Duration("pace", 0, "how long each remover is measured under 20,000 publishes a second")

// paceRate is in messages a second, and paceBatch the messages of one publish.
const paceRate, paceBatch = 20_000, 200

// paceRow is a queue in which one kind of housekeeping must remove all that comes.
type paceRow struct {
	options *tierqv1.QueueOptions
	message func(n int, m *client.Message)
	handler client.Handler // nil: no consumer
	letters bool           // the group has a dead-letter queue
}

// TestRemoversKeepPace prints, for each remover, the tenant's charged bytes in the last third of a run against those in
// the middle third. The charge covers messages, dedup ids, delays and dead letters.
func TestRemoversKeepPace(t *testing.T) {
	if *paceFlag == 0 {
		t.Skip("a measurement: run `make pace`")
	}
	ack := func(context.Context, *client.Delivery) error { return nil }
	for name, row := range map[string]paceRow{
		"ttl":       {options: &tierqv1.QueueOptions{TtlMs: 2000}},
		"retention": {options: &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 2000}},
		"delays": {
			message: func(_ int, m *client.Message) { m.Delay, m.TTL = time.Second, time.Second },
		},
		"dedup": {
			options: &tierqv1.QueueOptions{DedupMs: 2000}, handler: ack,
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
		"letters": {
			letters: true,
			handler: func(context.Context, *client.Delivery) error { return &client.Reject{Reason: "no"} },
		},
	} {
		t.Run(name, row.measure)
	}
}

func (row paceRow) measure(t *testing.T) {
	f := newFleet(t, 2, 1)
	c := f.client(client.Options{})
	f.createQueue(c, "q", row.options)
	config := &tierqv1.GroupConfig{}
	if row.letters {
		config.DeadLetterQueue = "letters"
		f.createQueue(c, "letters", &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 2000})
	}
	f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g", Config: config})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	if row.handler != nil {
		running.Go(func() {
			_ = c.Consume(ctx, "q", "g", row.handler, client.ConsumeOptions{Concurrency: 4, MaxInFlight: 4096})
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
	eventually(t, 10*time.Minute, "everything is given back", func() error {
		if left := tenant().ChargedBytes; left > 1<<10 {
			return fmt.Errorf("%d bytes are charged", left)
		}
		return nil
	})
	t.Logf("%.0f/s; %.1f MiB in the middle third, and %.2f × that in the last; empty %v after the last publish",
		reached, sums[1]/(1<<20), sums[2]/sums[1], time.Since(ended).Round(100*time.Millisecond))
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
