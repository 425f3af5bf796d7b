//go:build linux

package drill

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// drillUnprocessed is RB-26: a queue that drops its oldest messages is overfilled.
func drillUnprocessed(d *drilling) {
	c := d.f.Client(client.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	require.NoError(d.t, c.EnsureQueue(ctx, "rb-26", client.QueueSpec{MaxMessages: 5, DropOldest: true}))
	require.NoError(d.t, c.EnsureGroup(ctx, "rb-26", "workers", client.GroupSpec{}))
	d.set("QUEUE", "rb-26")
	d.set("GROUP", "workers")
	for range 8 {
		_, err := c.Publish(ctx, "rb-26", client.Message{})
		require.NoError(d.t, err)
	}
	d.do("look")
	d.do("refuse")
	hasty := d.f.Client(client.Options{PublishTimeout: 2 * time.Second}) // A client waits for room in a full queue.
	_, err := hasty.Publish(context.Background(), "rb-26", client.Message{})
	require.True(d.t, code.Is(err, code.QueueFull), "%v", err)
	for left := 5; left > 0; {
		got, err := c.Receive(ctx, "rb-26", "workers", client.ReceiveOptions{Max: left})
		require.NoError(d.t, err)
		for _, m := range got {
			_, err := c.Ack(ctx, "rb-26", "workers", m.Receipt)
			require.NoError(d.t, err)
		}
		left -= len(got)
	}
	d.do("over")
	d.say("3 messages were dropped, and the next publish was refused")
}
