//go:build linux

package fault

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// awaitForwarded keeps a consumer waiting through front, with the group's home at another host. Once the consumer
// waits, awaitForwarded calls meanwhile and publishes a message. The consumer must get and ack that message.
func (f *fleet) awaitForwarded(queue string, front, home *host, meanwhile func()) {
	t := f.t
	c := f.client(client.Options{Addrs: []string{front.api}, Forward: true})
	f.createQueue(c, queue, nil)
	f.awaitTwoCopies(queue)
	f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g", HomeHost: home.id})
	ctx, stop := context.WithTimeout(t.Context(), 2*readyWithin)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- c.Consume(ctx, queue, "g", func(context.Context, *client.Delivery) error { return nil },
			client.ConsumeOptions{})
	}()
	eventually(t, readyWithin, "the consumer waits at the home", func() error {
		consumers, err := c.ListConsumers(ctx, queue, "g", false)
		if err == nil && consumers.WaitingReceives == 0 {
			err = errNotYet
		}
		return err
	})
	meanwhile()
	_, err := c.Publish(ctx, queue, client.Message{})
	require.NoError(t, err)
	eventually(t, readyWithin, "the message is acked", func() error {
		asked, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		groups, err := c.ListGroups(asked, queue)
		if err == nil && groups[0].Acked == 0 {
			err = errNotYet
		}
		return err
	})
	stop()
	require.NoError(t, <-ended)
}

// A frozen home answers neither its poll nor the end of that poll.
func TestForwardedConsumerLeavesAFrozenHome(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	f := newFleet(t, 2, 1)
	f.awaitForwarded("q", f.hosts[0], f.hosts[1], f.hosts[1].pause)
}
