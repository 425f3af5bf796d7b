package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
)

// The tests of tokens, quotas and limits reach the lean path by the Go client, and HTTP/2 by the generated stubs.
func TestStreamsTakeLeanConnections(t *testing.T) {
	fleettest.Run(t, testStreamsTakeLeanConnections)
}

func testStreamsTakeLeanConnections(t *testing.T) {
	f := openTLS(t)
	open := func() (n int) {
		for _, host := range f.Nodes {
			if host.lean != nil {
				n += host.lean.Conns()
			}
		}
		return n
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// mostOpen passes one message, and returns the lean connections that were open when it arrived.
	mostOpen := func(o client.Options) (n int) {
		c := f.client(f.apiC, o)
		require.NoError(t, c.EnsureQueue(ctx, "lean", client.QueueSpec{}))
		_, err := c.Publish(ctx, "lean", client.Message{Body: []byte("m")})
		require.NoError(t, err)
		consuming, stop := context.WithCancel(ctx)
		require.NoError(t, c.Consume(consuming, "lean", "", func(context.Context, *client.Delivery) error {
			n = open()
			stop()
			return nil
		}, client.ConsumeOptions{Concurrency: 1}))
		require.NoError(t, c.Close(ctx))
		fleettest.Await(t, func() bool { return open() == 0 })
		return n
	}
	require.Zero(t, mostOpen(client.Options{NoUpgrade: true}))
	require.Zero(t, mostOpen(client.Options{PingAfter: 900 * time.Millisecond}), "a host does not ping so often")
	require.GreaterOrEqual(t, mostOpen(client.Options{}), 2)
}
