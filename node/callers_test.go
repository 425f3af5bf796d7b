package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

type (
	consumeStream = connect.BidiStreamForClient[tierqv1.ConsumeRequest, tierqv1.ConsumeResponse]
	publishStream = connect.BidiStreamForClient[tierqv1.PublishRequest, tierqv1.PublishStreamResponse]
)

// rawHTTP2 returns a client of the first host that sends a header with each call.
func (f *partitionFleet) rawHTTP2(header, value string) (*http.Client, string) {
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	f.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: withHeader{transport, header, value}}, "http://" + f.d.Nodes[0].APIAddr().String()
}

// oneAttempt creates a queue with a group "g" at the first host, in which a lease that runs out makes a dead letter.
func (f *partitionFleet) oneAttempt(name string, partitions uint32) {
	f.queue(name, partitions, nil)
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: name, Name: "g", HomeHost: 1, Config: &tierqv1.GroupConfig{MaxAttempts: 1, LeaseMs: 3_600_000},
	})
	require.NoError(f, err)
}

func (f *partitionFleet) publishEmpty(name string, n int) {
	_, err := f.c.Publish(f.ctx, name, make([]client.Message, n)...)
	require.NoError(f, err)
}

// holding opens a stream of group "g" with one handler, and waits for n messages.
func (f *partitionFleet) holding(
	ctx context.Context, streams tierqv1connect.StreamServiceClient, name string, n int,
) *consumeStream {
	stream := streams.Consume(ctx)
	start := &tierqv1.ConsumeStart{Queue: name, Group: "g", Handlers: 1}
	require.NoError(f, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{Start: start}}))
	for {
		answer, err := stream.Receive()
		require.NoError(f, err)
		if n -= len(answer.GetMessages().GetMessages()); n <= 0 {
			return stream
		}
	}
}

// comeAgain waits for n messages of group "g", none of which has used an attempt.
func (f *partitionFleet) comeAgain(name string, n int) {
	for end := time.Now().Add(time.Minute); n > 0; {
		require.True(f, time.Now().Before(end), "%d messages were not given back", n)
		got, err := f.c.Receive(f.ctx, name, "g", client.ReceiveOptions{Max: n, Wait: time.Second})
		require.NoError(f, err)
		for _, d := range got {
			require.EqualValues(f, 1, d.Attempt)
		}
		n -= len(got)
	}
}

// excused waits until the first host has marked n leases as seen by no handler: their end costs no attempt.
func (f *partitionFleet) excused(n float64) {
	marked := func() bool { return f.counted("tierq_messages_settled_total", api.SettleUnseen.String()) == n }
	fleettest.Await(f, marked)
}

// counted returns a counter of the first host by the value of its only label; -1 if there is no such series.
func (f *partitionFleet) counted(name, label string) float64 {
	families, _ := f.d.Nodes[0].registry.Gather()
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == name && m.GetLabel()[0].GetValue() == label {
				return m.GetCounter().GetValue()
			}
		}
	}
	return -1
}

func TestLeasesGoBackInEveryTenant(t *testing.T) { fleettest.Run(t, testLeasesGoBackInEveryTenant) }

func testLeasesGoBackInEveryTenant(t *testing.T) {
	d, ctx := devFleet(t)
	ctx = inTenant(t, ctx, d.Nodes)
	run := func(name string, partitions uint32, test func(*partitionFleet, tierqv1connect.StreamServiceClient)) {
		t.Run(name, func(t *testing.T) {
			f := &partitionFleet{T: t, d: d, ctx: ctx}
			f.c = f.client(client.Options{})
			f.oneAttempt(name, partitions)
			f.publishEmpty(name, 10)
			test(f, tierqv1connect.NewStreamServiceClient(f.rawHTTP2("Tierq-Tenant", testTenant)))
		})
	}
	run("closed", 1, func(f *partitionFleet, streams tierqv1connect.StreamServiceClient) {
		require.NoError(f, f.holding(ctx, streams, "closed", 10).CloseRequest())
		f.comeAgain("closed", 10)
		require.Zero(f, f.counted("tierq_background_errors_total", "give_back"))
	})
	run("broken", 1, func(f *partitionFleet, streams tierqv1connect.StreamServiceClient) {
		ctx, breakOff := context.WithCancel(ctx)
		stream := f.holding(ctx, streams, "broken", 10)
		breakOff()
		_ = stream.CloseResponse()
		f.excused(9)
	})
	run("windows", 4, func(f *partitionFleet, _ tierqv1connect.StreamServiceClient) {
		ctx, stop := context.WithCancel(ctx)
		var consumer sync.WaitGroup
		defer consumer.Wait()
		defer stop()
		var handled atomic.Int64
		handle := func(context.Context, *client.Delivery) error { handled.Add(1); return nil }
		consumer.Go(func() { _ = f.c.Consume(ctx, "windows", "g", handle, client.ConsumeOptions{MaxInFlight: 16}) })
		for sent := int64(60); sent <= 1010; sent += 50 { // Each batch makes the client move its window.
			f.publishEmpty("windows", 50)
			fleettest.Await(f, func() bool { return handled.Load() == sent })
		}
	})
}

// publishOnStream returns the refusal of one message, or the error that ends the stream.
func publishOnStream(stream *publishStream, name string) error {
	err := stream.Send(&tierqv1.PublishRequest{Queue: name, Messages: []*tierqv1.OutMessage{{}}})
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	answer, err := stream.Receive()
	if refused := answer.GetRefused(); refused != nil {
		return errors.New(refused.Name)
	}
	return err
}

// publishing opens a stream that has published a message.
func (f *partitionFleet) publishing(streams tierqv1connect.StreamServiceClient, name string) *publishStream {
	stream := streams.PublishStream(f.ctx)
	fleettest.Await(f, func() bool { return publishOnStream(stream, name) == nil })
	return stream
}

func TestRevokedTokenEndsItsCalls(t *testing.T) { fleettest.Run(t, testRevokedTokenEndsItsCalls) }

func testRevokedTokenEndsItsCalls(t *testing.T) {
	d, ctx := devFleet(t, wantTokens(t))
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	o := client.Options{Token: operatorToken}
	f.c = f.client(o)
	f.oneAttempt("held", 1)
	f.oneAttempt("idle", 1)
	f.queue("written", 1, nil)
	f.publishEmpty("held", 10)
	token := func() *tierqv1.CreateTokenResponse {
		made, err := f.c.CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{"admin"}})
		require.NoError(t, err)
		for _, n := range d.Nodes[:2] {
			fleettest.Await(t, func() bool { _, ok := n.access.Bearer(made.Token); return ok })
		}
		return made
	}
	revoked := token()
	conn, base := f.rawHTTP2("Authorization", "Bearer "+revoked.Token)
	streams := tierqv1connect.NewStreamServiceClient(conn, base, connect.WithGRPC())
	kept := f.publishing(tierqv1connect.NewStreamServiceClient(f.rawHTTP2("Authorization", "Bearer "+token().Token)),
		"written")
	publisher, consumer := f.publishing(streams, "written"), f.holding(ctx, streams, "held", 10)
	poll := func(c *http.Client) error {
		_, err := tierqv1connect.NewGroupServiceClient(c, base).Receive(ctx,
			connect.NewRequest(&tierqv1.ReceiveRequest{Queue: "idle", Group: "g", WaitMs: proto.Uint32(20_000)}))
		return err
	}
	plain := &http.Transport{DialContext: network.DialHTTP}
	http1 := &http.Client{Transport: withHeader{plain, "Authorization", "Bearer " + revoked.Token}}
	worker := f.client(client.Options{Token: revoked.Token})
	calls := map[string]func() error{
		"publish stream":     func() error { _, err := publisher.Receive(); return err },
		"consume stream":     func() error { _, err := consumer.Receive(); return err },
		"poll over HTTP/2":   func() error { return poll(conn) },
		"poll over HTTP/1.1": func() error { return poll(http1) },
		"Go client": func() error {
			handle := func(context.Context, *client.Delivery) error { return nil }
			return worker.Consume(ctx, "idle", "g", handle, client.ConsumeOptions{})
		},
	}
	ends := make(chan error, len(calls))
	for name, call := range calls {
		go func() { ends <- fmt.Errorf("%s: %w", name, call()) }()
	}
	fleettest.Await(t, func() bool {
		groups, err := d.Nodes[0].ListGroups(f.ctx, "idle", nil)
		return err == nil && groups[0].Waiting == 3
	})

	require.NoError(t, f.c.RevokeToken(ctx, revoked.Id))
	for range calls {
		require.ErrorContains(t, <-ends, "AUTH_FAILED")
	}
	f.excused(9)
	fleettest.Await(t, func() bool { return publishOnStream(kept, "written") == nil })
}

func TestTenantsAreToldApart(t *testing.T) { fleettest.Run(t, testTenantsAreToldApart) }

func testTenantsAreToldApart(t *testing.T) {
	d, ctx := devFleet(t)
	as := func(t *testing.T, tenant string) *partitionFleet {
		f := &partitionFleet{T: t, d: d, ctx: ctx}
		f.c = f.client(client.Options{Tenant: tenant})
		return f
	}
	t.Run("unknown tenant", func(t *testing.T) {
		f := as(t, "typo")
		_, err := f.c.ListQueues(ctx, "")
		f.refused(err, code.NotPermitted)
		require.ErrorContains(t, err, `no tenant "typo"`)
		_, err = as(t, strings.Repeat("x", 4000)).c.ListQueues(ctx, "")
		f.refused(err, code.NotPermitted)
		require.Less(t, len(err.Error()), 500)
	})
	t.Run("operation ids", func(t *testing.T) {
		for _, tenant := range []string{"a", "b", "default"} {
			f := as(t, tenant)
			require.NoError(t, f.c.PutTenant(ctx, &tierqv1.Tenant{Name: tenant}))
			_, err := f.c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: "of-" + tenant, OperationId: 1})
			require.NoError(t, err)
		}
	})
	t.Run("a later tenant of the same name", func(t *testing.T) {
		f := as(t, "again")
		require.NoError(t, f.c.PutTenant(ctx, &tierqv1.Tenant{Name: "again"}))
		f.queue("q", 1, nil)
		stream := f.publishing(tierqv1connect.NewStreamServiceClient(f.rawHTTP2("Tierq-Tenant", "again")), "q")
		require.NoError(t, f.c.DeleteQueue(ctx, "q"))
		require.NoError(t, f.c.DeleteTenant(ctx, "again"))
		require.NoError(t, f.c.PutTenant(ctx, &tierqv1.Tenant{Name: "again"}))
		f.queue("q", 1, nil)
		require.Error(t, publishOnStream(stream, "q"))
		_, err := stream.Receive()
		require.ErrorContains(t, err, "AUTH_FAILED")
		q, err := f.c.DescribeQueue(ctx, "q")
		require.NoError(t, err)
		require.Zero(t, q.LastAddress)
	})
}
