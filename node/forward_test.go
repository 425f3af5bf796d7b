package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Consumers of a tenant that know only host 1. Host 2 forwards without being asked.
func TestForwardedConsumers(t *testing.T) { fleettest.Run(t, testForwardedConsumers) }

func testForwardedConsumers(t *testing.T) {
	d, ctx := devFleet(t, func(c *Config) { c.ForwardConsumers = c.Host == 2 })
	ctx = inTenant(t, ctx, d.Nodes)
	for name, run := range map[string]func(*partitionFleet){
		"each host serves all partitions":     testForwardedServesAll,
		"long polls cost no attempt":          testForwardedLongPolls,
		"a stream outlasts moves and growth":  testForwardedStream,
		"a stream ends with its queue":        testForwardedStreamEnds,
		"a client that reaches only one host": testForwardingFallback,
		"acks keep their options":             testForwardedAckOptions,
	} {
		t.Run(name, func(t *testing.T) {
			f := &partitionFleet{T: t, d: d, ctx: ctx}
			f.c = f.client(client.Options{})
			run(f)
		})
	}
}

// dialHostOne refuses every address but that of host 1.
func (f *partitionFleet) dialHostOne(ctx context.Context, _, addr string) (net.Conn, error) {
	if addr != f.d.Nodes[0].APIAddr().String() {
		return nil, &net.OpError{Op: "dial", Err: errors.New("no route")}
	}
	return network.Dial(ctx, addr)
}

// onlyHostOne returns a client whose network refuses every address but that of host 1.
func (f *partitionFleet) onlyHostOne(forward bool) *client.Client {
	one, protocols := f.d.Nodes[0].APIAddr().String(), new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	o := client.Options{Addrs: []string{one}, Tenant: api.TenantOf(f.ctx), Forward: forward}
	o.HTTPClient = &http.Client{Transport: &http.Transport{Protocols: protocols, DialContext: f.dialHostOne}}
	c, err := client.New(o)
	require.NoError(f, err)
	f.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// groupAt makes the group "g" with long leases, and its homes at one host; 0 spreads the homes.
func (f *partitionFleet) groupAt(queue string, host uint64) {
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: queue, Name: "g", HomeHost: host, Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000}})
	require.NoError(f, err)
}

// publishToEach publishes one message into each of n partitions, side by side.
func (f *partitionFleet) publishToEach(queue string, n uint32) {
	var batch []client.Message
	for key := 0; len(batch) < int(n); key++ {
		if k := fmt.Append(nil, key); tierqv1.PartitionOfKey(k, n) == uint32(len(batch)) {
			batch = append(batch, client.Message{Key: k})
		}
	}
	_, err := f.client(client.Options{}).Publish(f.ctx, queue, batch...)
	require.NoError(f, err)
}

func (f *partitionFleet) groupsAt(host int) tierqv1connect.GroupServiceClient {
	return tierqv1connect.NewGroupServiceClient(tenantHTTP(http.DefaultTransport),
		"http://"+f.d.Nodes[host-1].APIAddr().String())
}

func testForwardedServesAll(f *partitionFleet) {
	for _, partitions := range []uint32{1, 4} {
		for host := 1; host <= 2; host++ {
			name, groups, ask := fmt.Sprint("all-", partitions, "-", host), f.groupsAt(host), host == 1
			f.queue(name, partitions, nil)
			f.groupAt(name, uint64(3-host))
			f.publishToEach(name, partitions)
			for _, group := range []string{"g", ""} { // The first receive makes the default group.
				var receipts []string
				for len(receipts) < int(partitions) {
					resp, err := groups.Receive(f.ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
						Queue: name, Group: group, MaxMessages: 3, LeaseMs: new(uint64(3_600_000)), Forward: ask}))
					require.NoError(f, err)
					for _, m := range resp.Msg.Messages {
						receipts = append(receipts, m.Receipt)
					}
				}
				resp, err := groups.Extend(f.ctx, connect.NewRequest(&tierqv1.ExtendRequest{
					Queue: name, Group: group, Receipts: receipts, LeaseMs: 3_600_000, Forward: ask}))
				require.NoError(f, err)
				for _, result := range resp.Msg.Results {
					require.Zero(f, result.Code, result.Text)
				}
			}
		}
	}
	_, err := f.groupsAt(1).Receive(f.ctx, connect.NewRequest(&tierqv1.ReceiveRequest{Queue: "all-1-1", Group: "g"}))
	require.ErrorContains(f, err, "NOT_OWNER")
	require.ErrorContains(f, err, "`forward: true`")
	for want, m := range map[code.Code]*tierqv1.ReceiveRequest{
		code.UnknownQueue:     {Queue: "none"},
		code.UnknownGroup:     {Queue: "all-4-2", Group: "none"},
		code.UnknownPartition: {Queue: "all-4-2", Group: "g", Partition: new(uint32(4))},
		code.InvalidArgument:  {Queue: "all-4-2", Group: "g", MinIndex: 1},
	} {
		_, err := f.groupsAt(2).Receive(f.ctx, connect.NewRequest(m))
		require.ErrorContains(f, err, want.String())
	}
}

// One publish wakes all four homes, and the receive has room for one message.
func testForwardedLongPolls(f *partitionFleet) {
	const rounds, partitions = 10, 4
	f.queue("polls", partitions, nil)
	f.groupAt("polls", 0)
	c := f.onlyHostOne(true)
	for range rounds {
		var worker sync.WaitGroup
		var failed error
		worker.Go(func() {
			for got := 0; got < partitions && failed == nil; {
				var ds []*client.Delivery
				ds, failed = c.Receive(f.ctx, "polls", "g", client.ReceiveOptions{Wait: 20 * time.Second})
				if len(ds) > 0 {
					_, failed = c.Ack(f.ctx, "polls", "g", ds[0].Receipt)
					got++
				}
			}
		})
		fleettest.Await(f, func() bool {
			consumers, err := f.c.ListConsumers(f.ctx, "polls", "g", false)
			return err == nil && consumers.WaitingReceives >= partitions
		})
		f.publishToEach("polls", partitions)
		worker.Wait() // A lost lease would last an hour.
		require.NoError(f, failed)
	}
	groups, err := f.c.ListGroups(f.ctx, "polls")
	require.NoError(f, err)
	require.Zero(f, groups[0].RetriesTotal)
}

// forwardedStream opens one stream for all partitions at host 1.
func (f *partitionFleet) forwardedStream(queue string) *consumeStream {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: protocols}
	stream := tierqv1connect.NewStreamServiceClient(tenantHTTP(transport),
		"http://"+f.d.Nodes[0].APIAddr().String()).Consume(f.ctx)
	f.Cleanup(func() {
		_, _ = stream.CloseRequest(), stream.CloseResponse()
		transport.CloseIdleConnections()
	})
	require.NoError(f, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{
		Start: &tierqv1.ConsumeStart{Queue: queue, Group: "g", Forward: true}}}))
	return stream
}

// take reads n messages from a stream.
func (f *partitionFleet) take(stream *consumeStream, n int) (receipts []string) {
	for len(receipts) < n {
		resp, err := stream.Receive()
		require.NoError(f, err)
		for _, m := range resp.GetMessages().GetMessages() {
			require.EqualValues(f, 1, m.Attempt)
			receipts = append(receipts, m.Receipt)
		}
	}
	return receipts
}

func testForwardedStream(f *partitionFleet) {
	f.queue("stream", 2, nil)
	f.groupAt("stream", 2)
	stream := f.forwardedStream("stream")
	for _, host := range []uint64{2, 1, 2} {
		_, err := f.c.MoveGroup(f.ctx, "stream", "g", host)
		require.NoError(f, err)
		f.publishToEach("stream", 2)
		f.take(stream, 2)
	}
	_, resized := f.d.Nodes[0].PartitionCount(f.ctx, "stream")
	f.queue("beside-the-stream", 1, nil)
	select {
	case <-resized:
		f.Fatal("another queue's creation has ended the wait of every stream")
	default:
	}
	_, err := f.c.GrowQueue(f.ctx, "stream", 3)
	require.NoError(f, err)
	<-resized
	fleettest.Await(f, func() bool {
		one, _ := f.d.Nodes[0].PartitionCount(f.ctx, "stream")
		two, _ := f.d.Nodes[1].PartitionCount(f.ctx, "stream")
		return one == 3 && two == 3
	})
	f.publishToEach("stream", 3)
	f.take(stream, 3)

	require.NoError(f, stream.CloseRequest())
	f.take(f.forwardedStream("stream"), 9) // A clean close has given all back, uncounted.
}

func testForwardedStreamEnds(f *partitionFleet) {
	f.queue("ends", 1, nil)
	f.groupAt("ends", 2)
	f.publishToEach("ends", 1)
	stream := f.forwardedStream("ends")
	f.take(stream, 1)
	require.NoError(f, f.c.DeleteQueue(f.ctx, "ends"))
	_, err := stream.Receive()
	require.ErrorContains(f, err, "UNKNOWN_QUEUE")
}

func testForwardingFallback(f *partitionFleet) {
	for _, partitions := range []uint32{1, 4} {
		name := fmt.Sprint("fallback-", partitions)
		f.queue(name, partitions, nil)
		f.groupAt(name, 2)
		if partitions > 1 { // Host 1 serves one partition, and so never refuses.
			_, err := f.groupsAt(1).MoveGroup(f.ctx, connect.NewRequest(
				&tierqv1.MoveGroupRequest{Queue: name, Name: "g", ToHost: 1, Partition: new(uint32(1))}))
			require.NoError(f, err)
		}
		f.publishToEach(name, partitions)
		for range partitions { // as `tierq receive` and `tierq release` do, each in a process of its own
			var ds []*client.Delivery
			for len(ds) == 0 {
				var err error
				ds, err = f.onlyHostOne(false).Receive(f.ctx, name, "g", client.ReceiveOptions{})
				require.NoError(f, err)
			}
			defer func() {
				_, err := f.onlyHostOne(false).Release(f.ctx, name, "g", ds[0].Receipt)
				require.NoError(f, err)
			}()
		}
		f.publishToEach(name, partitions)
		ctx, stop := context.WithCancel(f.ctx)
		handled := uint32(0)
		require.NoError(f, f.onlyHostOne(false).Consume(ctx, name, "g", func(context.Context, *client.Delivery) error {
			if handled++; handled == partitions {
				stop()
			}
			return nil
		}, client.ConsumeOptions{}))
		stop()
		require.Equal(f, partitions, handled)
	}
}
