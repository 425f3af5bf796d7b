package node

import (
	"bytes"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// testPartitionsDispatchOptions: a new queue takes the options at once, and a growth copies them.
func testPartitionsDispatchOptions(f *partitionFleet) {
	f.queue("options", 1, nil)
	require.NoError(f, f.c.EnsureGroup(f.ctx, "options", "g", client.GroupSpec{Fair: true, UnlimitedAttempts: true}))
	f.refused(f.c.EnsureGroup(f.ctx, "options", "g", client.GroupSpec{KeyBatches: true}), code.InvalidArgument)
	require.NoError(f, f.c.EnsureQueue(f.ctx, "options", client.QueueSpec{Partitions: 2}))
	var g *tierqv1.Group
	fleettest.Await(f, func() bool {
		groups, err := f.c.ListGroups(f.ctx, "options")
		if err == nil {
			g = groups[0]
		}
		return len(g.GetPartitions()) == 2
	})
	for _, p := range g.Partitions {
		require.True(f, p.Config.Fair && p.Config.UnlimitedAttempts && !p.Config.KeyBatches, "%v", p.Config)
	}

	g, err := f.c.ConfigureGroup(f.ctx, "options", "g", &tierqv1.GroupConfig{DeadAtReceive: true}, g.ConfigVersion)
	require.NoError(f, err)
	for _, p := range g.Partitions {
		require.True(f, p.Config.DeadAtReceive && !p.Config.Fair && !p.Config.UnlimitedAttempts, "%v", p.Config)
	}
}

// testPartitionsLargeHeaders: a new queue takes large headers at once, and they come through a dead-letter queue.
func testPartitionsLargeHeaders(f *partitionFleet) {
	f.queue("headers-dead", 1, nil)
	f.queue("headers", 1, nil)
	header := client.Header{Name: "h", Value: bytes.Repeat([]byte("v"), 1<<20+4<<10)}
	m := client.Message{Body: make([]byte, 1<<20), Headers: []client.Header{header}}
	_, err := f.c.Publish(f.ctx, "headers", m)
	require.NoError(f, err)
	tooLarge := []client.Header{{Name: "h", Value: make([]byte, queue.MaxLargeHeaderBytes)}}
	_, err = f.c.Publish(f.ctx, "headers", client.Message{Headers: tooLarge})
	f.refused(err, code.InvalidArgument)

	require.NoError(f, f.c.EnsureGroup(f.ctx, "headers", "g", client.GroupSpec{DeadLetterQueue: "headers-dead"}))
	receive := func(queueName, group string) *client.Delivery {
		var ds []*client.Delivery
		for len(ds) == 0 {
			ds, err = f.c.Receive(f.ctx, queueName, group, client.ReceiveOptions{Wait: time.Second})
			require.NoError(f, err)
		}
		require.True(f, bytes.Equal(header.Value, ds[0].Headers[0].Value) && bytes.Equal(m.Body, ds[0].Body))
		return ds[0]
	}
	_, err = f.c.Reject(f.ctx, "headers", "g", "broken", receive("headers", "g").Receipt)
	require.NoError(f, err)
	receive("headers-dead", "")
}
