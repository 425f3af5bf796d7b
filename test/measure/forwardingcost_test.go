//go:build linux

package measure

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var forwardingFlag = flag.Bool("forwarding", false, "measure forwarded consumers beside direct ones")

// TestForwardingCost drains the same backlog directly and through one host, in turns, and prints the medians. The
// home of a single partition is the other host, so every message is forwarded. Four partitions have homes on both.
func TestForwardingCost(t *testing.T) {
	if !*forwardingFlag {
		t.Skip("a measurement: run `make measure NAME=bench-forward`")
	}
	const rounds = 5
	f := rig.NewFleet(t, 2, 1)
	direct := f.Client(client.Options{})
	clients := []*client.Client{direct, f.Client(client.Options{Addrs: []string{f.Hosts[0].API}, Forward: true})}
	for i, c := range []struct {
		name       string
		partitions uint32
		home       uint64
		messages   int
		drain      func(f *rig.Fleet, c *client.Client, queue, group string, n int)
	}{
		{"Consume", 1, 2, 200_000, drainQueue},
		{"Consume", 4, 0, 200_000, drainQueue},
		{"Receive of 16 and Ack, 8 workers", 1, 2, 50_000, drainByCalls},
		{"Receive of 16 and Ack, 8 workers", 4, 0, 50_000, drainByCalls},
	} {
		queue := fmt.Sprint("q", i)
		_, err := direct.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: queue, Partitions: c.partitions})
		require.NoError(t, err)
		for turn := range 2 * rounds {
			f.CreateGroup(direct,
				&tierqv1.CreateGroupRequest{Queue: queue, Name: fmt.Sprint("g", turn), HomeHost: c.home})
		}
		f.CreateGroup(direct, &tierqv1.CreateGroupRequest{Queue: queue, Name: "keeps-the-backlog"})
		fillQueue(f, direct, queue, c.messages)
		var rates [2][]float64
		for turn := range 2 * rounds {
			began := time.Now()
			c.drain(f, clients[turn%2], queue, fmt.Sprint("g", turn), c.messages)
			rates[turn%2] = append(rates[turn%2], float64(c.messages)/time.Since(began).Seconds())
		}
		slices.Sort(rates[0])
		slices.Sort(rates[1])
		near, far := rates[0][rounds/2], rates[1][rounds/2]
		t.Logf("%s, %d partitions: direct %.0f/s, forwarded %.0f/s: %.0f %%",
			c.name, c.partitions, near, far, 100*far/near)
	}
}

// drainByCalls receives and acks n messages of a group without streams.
func drainByCalls(f *rig.Fleet, c *client.Client, queue, group string, n int) {
	settleByCalls(f, c, queue, group, n, 16, func(receipts []string) ([]client.Settled, error) {
		return c.Ack(f.T.Context(), queue, group, receipts...)
	})
}

// settleByCalls has eight workers receive n messages of a group in batches, and settle each batch.
func settleByCalls(f *rig.Fleet, c *client.Client, queue, group string, n, batch int,
	settle func(receipts []string) ([]client.Settled, error)) {
	var acked atomic.Int64
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			for acked.Load() < int64(n) {
				got, err := c.Receive(f.T.Context(), queue, group,
					client.ReceiveOptions{Max: batch, Wait: client.NoWait})
				receipts := make([]string, len(got))
				for i, d := range got {
					receipts[i] = d.Receipt
				}
				if len(got) > 0 {
					_, err = settle(receipts)
				}
				if !assert.NoError(f.T, err) {
					return
				}
				acked.Add(int64(len(got)))
			}
		})
	}
	workers.Wait()
}
