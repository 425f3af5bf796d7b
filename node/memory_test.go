package node

import (
	"context"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/memory"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// withGauges gives each host 128 MiB, and a gauge that the test feeds.
func withGauges(c *Config) {
	limit := memory.Find(memory.LeastBytes)
	c.MemoryBytes, c.memory = limit.Bytes, processMemory{limit: limit, gauge: memory.NewGauge(limit)}
}

// seriesSum adds the series of a gauge or counter.
func seriesSum(t *testing.T, n *Node, name string) (sum float64) {
	families, err := n.gatherer().Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == name {
				sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return sum
}

func TestLowMemoryStopsNewWorkAndLetsTheFleetDrain(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		d, ctx := devFleet(t, withGauges)
		c, err := client.New(client.Options{Addrs: []string{d.Nodes[0].APIAddr().String()}})
		require.NoError(t, err)
		defer func() { _ = c.Close(ctx) }()
		require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{Partitions: 1}))
		require.NoError(t, c.EnsureGroup(ctx, "q", "g", client.GroupSpec{}))
		calls := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP}}
		defer calls.CloseIdleConnections()
		publish := func(at *Node) error {
			m := &tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{{Body: []byte("m")}}}
			queues := tierqv1connect.NewQueueServiceClient(calls, "http://"+at.APIAddr().String())
			_, err := queues.Publish(ctx, connect.NewRequest(m))
			return err
		}

		d.Nodes[2].cfg.memory.gauge.Observe(memory.LeastBytes, time.Now()) // A witness stops nothing.
		for _, low := range d.Nodes[:2] {                                  // One of them leads, and the other follows.
			fleettest.Await(t, func() bool { return publish(low) == nil })
			low.cfg.memory.gauge.Observe(memory.LeastBytes, time.Now())
			for _, at := range d.Nodes[:2] {
				fleettest.Await(t, func() bool { err = publish(at); return err != nil })
				require.Equal(t, code.Backpressure, apierror.Of(err).Code)
				require.ErrorContains(t, err, "host "+itoa(low.id)+" is near its memory limit")
			}
			groups := tierqv1connect.NewGroupServiceClient(calls, "http://"+low.APIAddr().String())
			_, err = groups.CreateGroup(ctx, connect.NewRequest(&tierqv1.CreateGroupRequest{Queue: "q", Name: "new"}))
			require.ErrorContains(t, err, "so new groups are refused")
			require.NoError(t, c.EnsureGroup(ctx, "q", "g", client.GroupSpec{}), "a worker can still start")
			got, err := c.Receive(ctx, "q", "g", client.ReceiveOptions{})
			require.NoError(t, err)
			_, err = c.Ack(ctx, "q", "g", got[0].Receipt)
			require.NoError(t, err)
			require.True(t, canServe(low))
			require.EqualValues(t, 1, seriesSum(t, low, "tierq_memory_low"))
			require.Equal(t, doctor.WarningMemoryLow, low.cfg.memory.warnings()[0].Kind)

			waiting := c.PublishAsync(ctx, "q", client.Message{Body: []byte("waits")})
			low.cfg.memory.gauge.Observe(0, time.Now())
			_, err = waiting.Wait(ctx)
			require.NoError(t, err)
		}
	})
}

// Each message has a quarter of a small host's room for answers, so most of the receives must wait for each other.
func TestSmallHostDeliversLargeMessagesOnceToManyReceives(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		const receives = 16
		d, ctx := devFleet(t, func(c *Config) { c.MemoryBytes = memory.LeastBytes })
		require.EqualValues(t, memory.LeastBytes, seriesSum(t, d.Nodes[0], "tierq_memory_limit_bytes"))
		clientOf := func(n *Node) *client.Client {
			c, err := client.New(client.Options{Addrs: []string{n.APIAddr().String()}, Forward: true})
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close(context.Background()) })
			return c
		}
		clients := []*client.Client{clientOf(d.Nodes[0]), clientOf(d.Nodes[1])}
		require.NoError(t, clients[0].EnsureQueue(ctx, "q", client.QueueSpec{Partitions: 2}))
		require.NoError(t, clients[0].EnsureGroup(ctx, "q", "g", client.GroupSpec{Lease: time.Hour}))
		for range receives {
			_, err := clients[0].Publish(ctx, "q", client.Message{Body: make([]byte, 900<<10)})
			require.NoError(t, err)
		}
		got := make(chan []*client.Delivery, receives)
		for i := range receives {
			go func() {
				list, _ := clients[i%2].Receive(ctx, "q", "g", client.ReceiveOptions{Max: 10, Wait: 20 * time.Second})
				got <- list
			}()
		}
		var all []*client.Delivery
		for range receives {
			list := <-got
			require.LessOrEqual(t, len(list), 2, "a batch is cut to one message of each home")
			all = append(all, list...)
		}
		require.Len(t, all, receives)
		for _, d := range all {
			require.EqualValues(t, 1, d.Attempt)
		}
		for _, n := range d.Nodes[:2] {
			fleettest.Await(t, func() bool { return seriesSum(t, n, "tierq_request_bytes") == 0 })
		}
	})
}

func TestSmallHostLimitsTheRateOfVeryLargePublishes(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		d, ctx := devFleet(t, func(c *Config) { c.MemoryBytes = 512 << 20 })
		at := d.Nodes[0].APIAddr().String()
		c, err := client.New(client.Options{Addrs: []string{at}})
		require.NoError(t, err)
		defer func() { _ = c.Close(ctx) }()
		require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{Partitions: 1, MaxBodyBytes: 15 << 20}))
		calls := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP}}
		defer calls.CloseIdleConnections()
		// No such queue exists, so an admitted request is answered at once, and takes no time of the store.
		publish := func(bytes int, options ...connect.ClientOption) error {
			m := &tierqv1.PublishRequest{Queue: "none", Messages: []*tierqv1.OutMessage{{Body: make([]byte, bytes)}}}
			queues := tierqv1connect.NewQueueServiceClient(calls, "http://"+at, options...)
			_, err := queues.Publish(ctx, connect.NewRequest(m))
			return err
		}

		require.Equal(t, code.UnknownQueue, apierror.Of(publish(9<<20)).Code)
		for _, options := range [][]connect.ClientOption{nil, {connect.WithSendGzip()}} {
			fleettest.Await(t, func() bool {
				err = publish(9<<20, options...)
				return apierror.Of(err).Code == code.Backpressure
			})
			require.ErrorContains(t, err, "one publish of more than 8 MiB each second")
			require.Equal(t, code.UnknownQueue, apierror.Of(publish(7<<20, options...)).Code)
		}
		_, err = c.Publish(ctx, "q", client.Message{Body: make([]byte, 9<<20)})
		require.NoError(t, err, "the client repeats the publish until it is admitted")
	})
}

func TestMemoryInTheConfiguration(t *testing.T) {
	require.ErrorContains(t, (&Config{MemoryBytes: 512}).Validate(), "memory_bytes: 512: use 128MiB")
	require.Empty(t, (&Config{MemoryBytes: 512 << 20}).memoryWarnings(), "the default bounds are no cause")
	require.Empty(t, (&Config{Bounds: Bounds{MaxStreams: 1 << 30}}).memoryWarnings(), "an embedded host has no limit")
	require.Equal(t, []string{
		"memory_bytes: a full host with 256 MiB (memory_bytes) will often refuse work: give it at least 512 MiB",
		"bounds.max_streams: 12000 needs about 1054 MiB, and the host has 256 MiB (memory_bytes): lower the value, " +
			"leave the key out, or give the host more memory",
	}, (&Config{MemoryBytes: 256 << 20, Bounds: Bounds{MaxStreams: 12_000, MaxLeases: 1000}}).memoryWarnings())
}

func TestStartingManyReplicasCountsAsLoad(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		d, ctx := devFleet(t, func(*Config) {})
		c, err := client.New(client.Options{Addrs: []string{d.Nodes[0].APIAddr().String()}})
		require.NoError(t, err)
		defer func() { _ = c.Close(ctx) }()
		require.NoError(t, c.EnsureQueue(ctx, "few", client.QueueSpec{Partitions: 4}))
		require.False(t, d.Nodes[0].raft.Busy())
		require.NoError(t, c.EnsureQueue(ctx, "many", client.QueueSpec{Partitions: 48}))
		fleettest.Await(t, d.Nodes[0].raft.Busy)
		fleettest.Await(t, func() bool { return !d.Nodes[0].raft.Busy() })
	})
}
