//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var scaleFlag = flag.Int("scale", 0, "messages of backlog in TestScale…, which do not run without it; 10000000 is the full size")

func needsScale(t *testing.T) {
	t.Helper()
	rig.NeedsProcesses(t)
	if *scaleFlag <= 0 {
		t.Skip("needs minutes and a quiet machine: ask for it with -scale=10000000")
	}
}

// TestScaleBacklog fills a queue, and prints what a receive costs, how big the hosts are, and how long a restart takes at a
// hundredth, a tenth and all of it. Then it acks a tenth of it above one message that stays leased.
func TestScaleBacklog(t *testing.T) {
	needsScale(t)
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{PublishTimeout: time.Minute})
	f.CreateQueue(c, "big", &tierqv1.QueueOptions{MaxBytes: 64 << 30})
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "big", Name: "workers"})
	t.Logf("%10s %12s %10s %10s %14s %14s %10s %10s", "MESSAGES", "PUBLISH/S", "P50", "P99", "HOST 1 RSS", "HOST 2 RSS", "DATA", "RESTART")
	sent := 0
	for _, part := range []int{*scaleFlag / 100, *scaleFlag / 10, *scaleFlag} {
		began := time.Now()
		fillQueue(f, c, "big", part-sent)
		rate := float64(part-sent) / time.Since(began).Seconds()
		sent = part
		for _, h := range f.Full() {
			f.AwaitCaughtUp(h, "big") // a digest of ten million messages takes longer than a test waits
		}
		p50, p99 := timeReceives(f, "big", "workers", 2000)
		one, two := rssOf(f.Host(1)), rssOf(f.Host(2))
		t.Logf("%10d %12.0f %10v %10v %14s %14s %10s %10v", sent, rate, p50, p99, one, two, mib(dirBytes(f.Dir)),
			restartAll(f, "big", "workers"))
	}
	ackAboveStuck(t, f, *scaleFlag/10)
	t.Logf("host 1 %s, host 2 %s", rssOf(f.Host(1)), rssOf(f.Host(2)))
}

// fillQueue publishes n messages of 100 bytes and waits for every answer.
func fillQueue(f *rig.Fleet, c *client.Client, queue string, n int) {
	f.T.Helper()
	body := []byte(strings.Repeat("x", 100))
	var failed atomic.Int64
	var answers sync.WaitGroup
	window := make(chan struct{}, 8192)
	for range n {
		window <- struct{}{}
		future := c.PublishAsync(context.Background(), queue, client.Message{Body: body})
		answers.Go(func() {
			if p, _ := future.Wait(context.Background()); p.Err != nil {
				failed.Add(1)
			}
			<-window
		})
	}
	answers.Wait()
	require.Zero(f.T, failed.Load())
}

// timeReceives receives single messages at the home and gives each back before the next.
func timeReceives(f *rig.Fleet, queue, group string, n int) (p50, p99 time.Duration) {
	f.T.Helper()
	home := f.HomeHost(queue, group)
	var m *tierqv1.Message
	rig.Eventually(f.T, rig.ReadyWithin, "the home serves", func() (err error) {
		m, err = home.Receive(queue, group, 0)
		return err
	})
	took := make([]time.Duration, 0, n)
	for range n {
		_, err := home.Settle("release", queue, group, m.Receipt)
		require.NoError(f.T, err)
		began := time.Now()
		m, err = home.Receive(queue, group, 0)
		require.NoError(f.T, err)
		took = append(took, time.Since(began))
	}
	_, err := home.Settle("release", queue, group, m.Receipt)
	require.NoError(f.T, err)
	slices.Sort(took)
	return took[n/2].Round(time.Microsecond), took[n*99/100].Round(time.Microsecond)
}

// restartAll kills every host and returns how long it takes from their start to a message received.
func restartAll(f *rig.Fleet, queue, group string) time.Duration {
	f.T.Helper()
	for _, h := range f.Hosts {
		h.Kill()
	}
	began := time.Now()
	for _, h := range f.Hosts {
		h.Start()
	}
	var m *tierqv1.Message
	var home *rig.Host
	rig.Eventually(f.T, rig.ReadyWithin, "a message is received after the restart", func() (err error) {
		for _, home = range f.Full() {
			if m, err = home.Receive(queue, group, 0); err == nil {
				return nil
			}
		}
		return err
	})
	took := time.Since(began)
	_, err := home.Settle("release", queue, group, m.Receipt)
	require.NoError(f.T, err)
	return took.Round(time.Millisecond)
}

// ackAboveStuck holds one message and acks n others.
func ackAboveStuck(t *testing.T, f *rig.Fleet, n int) {
	t.Helper()
	home := f.HomeHost("big", "workers")
	stuck, err := home.Receive("big", "workers", 12*time.Hour)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var acked atomic.Int64
	var consumers sync.WaitGroup
	began := time.Now()
	for i := range 2 {
		c := f.Client(client.Options{})
		consumers.Go(func() {
			_ = c.Consume(ctx, "big", "workers", func(context.Context, *client.Delivery) error { return nil }, client.ConsumeOptions{
				Concurrency: 8, MaxInFlight: 1024, Consumer: fmt.Sprint("scale-", i+1),
				OnSettled: func(_ *client.Delivery, s client.Settled) {
					if s.Err == nil && acked.Add(1) >= int64(n) {
						stop()
					}
				},
			})
		})
	}
	consumers.Wait()
	took := time.Since(began)
	require.GreaterOrEqual(t, acked.Load(), int64(n))
	g := f.GroupStatsOf(home, "big", "workers")
	require.Less(t, g.Floor, stuck.Address)
	t.Logf("%d messages acked above a stuck one: %.0f/s; group %+v", acked.Load(), float64(acked.Load())/took.Seconds(), g)
	_, err = home.Settle("ack", "big", "workers", stuck.Receipt)
	require.NoError(t, err)
}

// TestScaleGroups gives a queue a thousand groups, each of which receives and acks everything.
func TestScaleGroups(t *testing.T) {
	needsScale(t)
	const groups, messages = 1000, 100
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "wide", nil)
	began := time.Now()
	for i := range groups {
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "wide", Name: fmt.Sprintf("g%04d", i)})
	}
	t.Logf("%d groups created in %v", groups, time.Since(began).Round(time.Millisecond))
	fillQueue(f, c, "wide", messages)
	began = time.Now()
	work := make(chan int)
	var workers sync.WaitGroup
	for range 16 {
		workers.Go(func() {
			for i := range work {
				drainQueue(f, c, "wide", fmt.Sprintf("g%04d", i), messages)
			}
		})
	}
	for i := range groups {
		work <- i
	}
	close(work)
	workers.Wait()
	took := time.Since(began)
	t.Logf("%d deliveries acked in %v, %.0f/s; host 1 %s, host 2 %s", groups*messages, took.Round(time.Millisecond),
		groups*messages/took.Seconds(), rssOf(f.Host(1)), rssOf(f.Host(2)))
	f.AwaitConverged("wide")
	for _, g := range rig.MustStats(t, f.Host(1), "wide").Partitions[0].Groups {
		if g.Name != "$default" {
			require.EqualValues(t, messages, g.Counters.Acked, g.Name)
			require.NoError(t, g.Balanced())
		}
	}
}

// drainQueue receives and acks n messages of a group.
func drainQueue(f *rig.Fleet, c *client.Client, queue, group string, n int) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var acked atomic.Int64
	err := c.Consume(ctx, queue, group, func(context.Context, *client.Delivery) error { return nil }, client.ConsumeOptions{
		OnSettled: func(_ *client.Delivery, s client.Settled) {
			if s.Err == nil && acked.Add(1) >= int64(n) {
				stop()
			}
		},
	})
	if err != nil {
		f.T.Errorf("group %s: %v", group, err)
	}
}

// TestScaleConsumers lets a thousand consumers wait for one group's messages: each message comes once.
func TestScaleConsumers(t *testing.T) {
	needsScale(t)
	const consumers, messages = 1000, 50_000
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "busy", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "busy", Name: "workers"})
	home := f.HomeHost("busy", "workers")
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var mu sync.Mutex
	seen := make(map[uint64]int)
	var acked atomic.Int64
	var running sync.WaitGroup
	for i := range consumers {
		running.Go(func() {
			for ctx.Err() == nil {
				wait := uint32(20_000)
				res, err := home.Stubs().Group.Receive(ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
					Queue: "busy", Group: "workers", MaxMessages: 10, WaitMs: &wait, Consumer: fmt.Sprint("c", i),
				}))
				if err != nil {
					continue // the end, or the group is not yet served
				}
				var receipts []string
				mu.Lock()
				for _, m := range res.Msg.Messages {
					seen[m.Address]++
					receipts = append(receipts, m.Receipt)
				}
				mu.Unlock()
				if len(receipts) == 0 {
					continue
				}
				settled, err := home.Stubs().Group.Ack(ctx, connect.NewRequest(&tierqv1.AckRequest{Queue: "busy",
					Group: "workers", Receipts: receipts}))
				if err != nil {
					t.Errorf("ack: %v", err)
					return
				}
				for _, r := range settled.Msg.Results {
					if r.Code == 0 {
						acked.Add(1)
					}
				}
				if acked.Load() >= messages {
					stop()
				}
			}
		})
	}
	began := time.Now()
	fillQueue(f, c, "busy", messages)
	published := time.Since(began)
	running.Wait()
	took := time.Since(began)
	require.Len(t, seen, messages)
	for a, n := range seen {
		require.Equal(t, 1, n, "address %d", a)
	}
	t.Logf("%d messages published in %v and acked by %d consumers after %v; home %s", messages,
		published.Round(time.Millisecond), consumers, took.Round(time.Millisecond), rssOf(home))
}

// rssOf is the resident memory of h's process.
func rssOf(h *rig.Host) string { return mib(residentOf(h)) }

// residentOf is in bytes; 0 if the process has ended.
func residentOf(h *rig.Host) int64 {
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.PID()))
	for line := range strings.Lines(string(raw)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10
		}
	}
	return 0
}

func mib(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }
