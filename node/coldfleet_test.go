package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

func coolsAtOnce(c *Config) { c.Cold.Above, c.Cold.After = 1, time.Second }

// openColdFleet returns a fleet whose partitions go cold after a second, and whose new queues wait for their first
// use. Its queue q has a group g.
func openColdFleet(t *testing.T, l layoutOf) *faultFleet {
	t.Helper()
	more := l.config
	l.config = func(c *Config) {
		if coolsAtOnce(c); more != nil {
			more(c)
		}
	}
	f := openFaultFleet(t, l, 4*time.Minute)
	f.eventually("the fleet lets shards go cold", func() bool {
		return !slices.ContainsFunc(f.running(), func(n *Node) bool { return !n.raft.Cold().On() })
	})
	f.createGroup("q")
	return f
}

// coldCases returns a function that runs a subtest on a cold fleet of its own.
func coldCases(t *testing.T) func(name string, l layoutOf, test func(*faultFleet)) {
	return func(name string, l layoutOf, test func(*faultFleet)) {
		fleettest.Case(t, name, func(t *testing.T) { test(openColdFleet(t, l)) })
	}
}

func (f *faultFleet) createQueue(name string, o queue.QueueOptions) (info api.QueueInfo) {
	f.Helper()
	f.atSomeHost("queue "+name, func(ctx context.Context, n *Node) (err error) {
		info, _, err = n.CreateQueue(ctx, api.CreateQueue{Name: name, Options: o, Partitions: o.Partitions})
		return err
	})
	return info
}

func (f *faultFleet) createGroup(queueName string) {
	f.Helper()
	f.atSomeHost("a group of "+queueName, func(ctx context.Context, n *Node) error {
		_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: queueName, Name: "g", OperationID: 1})
		return err
	})
}

// send stores one message once. The body names it.
func (f *faultFleet) send(queueName string, seq queue.Seq, m queue.Message) {
	f.Helper()
	if m.Seq = seq; m.Body == nil {
		m.Body = fmt.Append(nil, "message ", seq)
	}
	f.atSomeHost("a publish to "+queueName, func(ctx context.Context, n *Node) error {
		_, err := n.Publish(ctx, api.Publish{Queue: queueName, Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerClient, ID: 77}, Low: seq, Messages: []queue.Message{m},
		}})
		return err
	})
}

// take receives and acks the next message of group g.
func (f *faultFleet) take(queueName string) (body string) {
	f.Helper()
	f.eventually("a delivery of "+queueName, func() bool {
		for _, n := range f.full() {
			ds, _, _ := n.Receive(f.ctx, api.Receive{Queue: queueName, Group: "g", Max: 1, Wait: 20 * time.Second})
			if len(ds) == 0 {
				continue
			}
			ack := api.Settle{Queue: queueName, Group: "g", Kind: api.SettleAck, Receipts: []string{ds[0].Receipt}}
			if results, err := n.Settle(f.ctx, ack); err == nil && results[0].Err == nil {
				body = string(ds[0].Message.Body)
				return true
			}
		}
		return false
	})
	return body
}

// cools waits until the hosts that run have only the catalog running, and know that of each other.
func (f *faultFleet) cools() {
	f.Helper()
	f.eventually("all partitions are cold", func() bool {
		return !slices.ContainsFunc(f.running(), func(n *Node) bool {
			behind, known := n.raft.Cold().CatchingUp(n.id)
			return len(n.raft.Cold().Warm()) > 1 || behind > 0 || !known
		})
	})
}

// wakes counts the starts of cold and new replicas on the hosts that run.
func (f *faultFleet) wakes() (n uint64) {
	for _, each := range f.running() {
		n += each.raft.Cold().Stats().Woken
	}
	return n
}

// withoutWake requires that do starts no replica of a cold fleet.
func (f *faultFleet) withoutWake(do func()) {
	f.Helper()
	f.cools()
	before := f.wakes()
	do()
	require.Equal(f, before, f.wakes(), "starts of replicas")
}

// describeAt describes a queue of one partition at a host.
func (f *faultFleet) describeAt(n *Node, name string) (info api.QueueInfo) {
	f.Helper()
	f.eventually("a description of "+name, func() bool {
		var err error
		info, err = n.DescribeQueue(f.ctx, name, nil)
		return err == nil && !info.Partitions[0].Stale
	})
	return info
}

func (f *faultFleet) indexOf(host uint64) int { return int(host) - 1 }
