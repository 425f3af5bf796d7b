//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// A balancer sends plain HTTP and SQS to any host whose health check passes, and those clients follow no redirect. So
// each such host must serve every partition.

const (
	balancedQueue = "balanced"
	// callTimeout is the patience of such a client with one call.
	callTimeout = 4 * sec
)

// watchHosts has a user at each full host publish, receive and ack, in a group of its own.
func (u *users) watchHosts() {
	hosts := u.fullHosts()
	u.within(createTime, "recovery: no queue can be created", func(ctx context.Context) error {
		err := u.client.EnsureQueue(ctx, balancedQueue, client.QueueSpec{Partitions: 2})
		for _, h := range hosts {
			spec := client.GroupSpec{Lease: 2 * sec, UnlimitedAttempts: true, Backoff: 100 * ms, BackoffCap: 100 * ms}
			err = errors.Join(err, u.client.EnsureGroup(ctx, balancedQueue, h.Name, spec))
		}
		return err
	})
	for _, h := range hosts {
		b := &balancedUser{users: u, host: h}
		u.working.Go(b.checkHealth)
		u.working.Go(b.use)
	}
}

type balancedUser struct {
	*users
	host *host
	// unhealthy is when the host's health check last failed.
	unhealthy time.Time
	// ackUnknown says that an ack of the last publish's message was sent.
	ackUnknown bool
}

func (b *balancedUser) checkHealth() {
	for ; !b.quiet; time.Sleep(sec) {
		err := attempt(sec, func(ctx context.Context) error {
			_, err := b.host.getAt(ctx, apiPort, "/health")
			return err
		})
		if err != nil {
			b.detail("users", "the health check of %v fails: %v", b.host, err)
			b.unhealthy = time.Now()
		}
	}
}

func (b *balancedUser) use() {
	for turn := uint32(0); !b.quiet; turn++ {
		b.inTime("publish", turn%2, b.publishAt)
		b.ackUnknown = false
		b.inTime("receive and ack", turn%2, b.consumeAt)
		time.Sleep(b.upTo(2 * sec))
	}
}

// inTime repeats a step until it succeeds. The time counts only while the host's health check passes, and no full
// disk excuses a refusal.
func (b *balancedUser) inTime(what string, partition uint32, step func(context.Context, uint32) error) {
	for began := time.Now(); !b.quiet; time.Sleep(200 * ms) {
		err := attempt(callTimeout, func(ctx context.Context) error { return step(ctx, partition) })
		if err == nil {
			return
		}
		b.detail("users", "%s of partition %d at %v: %v", what, partition, b.host, err)
		began = latest(began, b.excusedUntil(balancedQueue, err), b.unhealthy)
		b.waited("a host that passes its health check", began, "%s of partition %d at %v: %v", what, partition, b.host,
			err)
	}
}

func (b *balancedUser) publishAt(ctx context.Context, partition uint32) error {
	answer, err := b.host.stubs.Queue.Publish(ctx, connect.NewRequest(&tierqv1.PublishRequest{
		Queue: balancedQueue, Partition: &partition, Messages: []*tierqv1.OutMessage{{Body: []byte("m")}},
	}))
	switch {
	case err == nil && answer.Msg.Results[0].Code != 0:
		return fmt.Errorf("the publish: %v", answer.Msg.Results[0])
	case err != nil && rig.CodeOf(err) == code.StorageHighWatermark:
		return code.New(code.StorageHighWatermark, "")
	}
	return err
}

func (b *balancedUser) consumeAt(ctx context.Context, partition uint32) error {
	got, err := b.host.stubs.Group.Receive(ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
		Queue: balancedQueue, Group: b.host.Name, Partition: &partition, MaxMessages: 100, WaitMs: new(uint32(2000)),
		Forward: true,
	}))
	if err != nil {
		return err
	}
	ack := &tierqv1.AckRequest{Queue: balancedQueue, Group: b.host.Name, Forward: true}
	for _, m := range got.Msg.Messages {
		ack.Receipts = append(ack.Receipts, m.Receipt)
	}
	if len(ack.Receipts) == 0 && b.ackUnknown {
		return nil // That ack has taken effect.
	} else if len(ack.Receipts) == 0 {
		return errors.New("no messages")
	}
	b.ackUnknown = true
	answer, err := b.host.stubs.Group.Ack(ctx, connect.NewRequest(ack))
	if err == nil && answer.Msg.Results[0].Code != 0 {
		err = fmt.Errorf("the ack: %v", answer.Msg.Results[0])
	}
	return err
}
