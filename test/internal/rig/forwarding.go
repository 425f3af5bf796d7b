//go:build linux

package rig

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// AwaitForwarded keeps a consumer waiting through front, with the group's home at another host. Once the consumer
// waits, AwaitForwarded calls meanwhile and publishes a message. The consumer must get and ack that message.
func (f *Fleet) AwaitForwarded(queue string, front, home *Host, meanwhile func()) {
	t := f.T
	c := f.Client(client.Options{Addrs: []string{front.API}, Forward: true})
	f.CreateQueue(c, queue, nil)
	f.AwaitTwoCopies(queue)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g", HomeHost: home.ID})
	ctx, stop := context.WithTimeout(t.Context(), 2*ReadyWithin)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- c.Consume(ctx, queue, "g", func(context.Context, *client.Delivery) error { return nil },
			client.ConsumeOptions{})
	}()
	Eventually(t, ReadyWithin, "the consumer waits at the home", func() error {
		consumers, err := c.ListConsumers(ctx, queue, "g", false)
		if err == nil && consumers.WaitingReceives == 0 {
			err = ErrNotYet
		}
		return err
	})
	meanwhile()
	_, err := c.Publish(ctx, queue, client.Message{})
	require.NoError(t, err)
	Eventually(t, ReadyWithin, "the message is acked", func() error {
		asked, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		groups, err := c.ListGroups(asked, queue)
		if err == nil && groups[0].Acked == 0 {
			err = ErrNotYet
		}
		return err
	})
	stop()
	require.NoError(t, <-ended)
}
