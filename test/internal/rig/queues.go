//go:build linux

package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// CreateQueue creates a queue with the fleet's own layout and waits until every full replica of it is there.
func (f *Fleet) CreateQueue(c *client.Client, name string, o *tierqv1.QueueOptions) {
	f.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), ReadyWithin)
	defer cancel()
	if _, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: name, Options: o}); err != nil {
		f.T.Fatalf("create queue %s: %v", name, err)
	}
	f.createNamesake(name)
	f.AwaitConverged(name)
}

// CreateGroup creates a group, and fails the test if that is refused.
func (f *Fleet) CreateGroup(c *client.Client, req *tierqv1.CreateGroupRequest) *tierqv1.Group {
	f.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), ReadyWithin)
	defer cancel()
	g, err := c.CreateGroup(ctx, req)
	if err != nil {
		f.T.Fatalf("create group %s: %v", req.Name, err)
	}
	return g
}

// CreateQueues creates queues, several at once, and waits until every full host has its replica of each.
func (f *Fleet) CreateQueues(c *client.Client, names []string) time.Duration {
	f.T.Helper()
	began := time.Now()
	work := make(chan string)
	var workers sync.WaitGroup
	for range 16 {
		workers.Go(func() {
			for name := range work {
				ctx, cancel := context.WithTimeout(context.Background(), 5*ReadyWithin) // all hosts share the machine
				if _, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: name}); err != nil {
					f.T.Errorf("create queue %s: %v", name, err)
				}
				cancel()
			}
		})
	}
	for _, name := range names {
		work <- name
	}
	close(work)
	workers.Wait()
	for _, h := range f.Full() {
		f.AwaitServed(h, names)
	}
	return time.Since(began)
}

// AwaitServed waits until a host has its replica of each queue.
func (f *Fleet) AwaitServed(h *Host, names []string) {
	f.T.Helper()
	Eventually(f.T, 5*ReadyWithin, fmt.Sprintf("host %d has all replicas", h.ID), func() error {
		n, err := h.replicas()
		if err == nil && n < len(names) {
			err = fmt.Errorf("%d", n)
		}
		return err
	})
}

// PublishNoise publishes bodies that do not compress, each in an entry of its own.
func PublishNoise(t *testing.T, c *client.Client, queue string, messages, bodyBytes int) {
	noise := rand.NewChaCha8([32]byte{})
	for range messages {
		body := make([]byte, bodyBytes)
		_, _ = noise.Read(body)
		results, err := c.Publish(t.Context(), queue, client.Message{Body: body})
		require.NoError(t, err)
		require.Nil(t, results[0].Err)
	}
}

// SQSGroup is the group that SQS uses.
const SQSGroup = "$default"

// MoveLeaderAndHome moves the leader of a queue's first partition, and the home of the group that SQS uses.
func (f *Fleet) MoveLeaderAndHome(c *client.Client, queue string, leader, home *Host) {
	f.T.Helper()
	Eventually(f.T, ReadyWithin, "leader and home of "+queue+" are in place", func() error {
		ctx, cancel := context.WithTimeout(f.T.Context(), CallTime)
		defer cancel()
		q, err := leader.Describe(queue)
		if err != nil {
			return err
		}
		if p := q.Partitions[0]; p.LeaderHost != leader.ID {
			return fmt.Errorf("host %d leads; the move: %v", p.LeaderHost, c.MoveLeader(ctx, p.Shard, leader.ID))
		}
		g, err := f.Group(queue, SQSGroup)
		if err == nil && g.HomeHost != home.ID {
			_, err = c.MoveGroup(ctx, queue, SQSGroup, home.ID)
			return fmt.Errorf("host %d is the home; the move: %v", g.HomeHost, err)
		}
		return err
	})
}
