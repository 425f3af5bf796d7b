package node

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	rpc "github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
)

// sizedQueue is a queue of two partitions, read by clients that refuse an answer of 4 MiB, as gRPC's do.
type sizedQueue struct {
	partitionFleet
	name     string
	encoding connect.ClientOption
	messages [2][]client.Message // by partition
	http     *http.Client
	turn     int
}

func TestAnswersStayBelowFourMiB(t *testing.T) {
	testtier.Integration(t, "a large input")
	fleettest.Run(t, testAnswersStayBelowFourMiB)
}

func testAnswersStayBelowFourMiB(t *testing.T) {
	d, ctx := devFleet(t)
	repeat := func(n, body int, headers ...client.Header) []client.Message {
		return slices.Repeat([]client.Message{{Body: make([]byte, body), Headers: headers}}, n)
	}
	small := slices.Repeat([]client.Header{{Name: "h", Value: make([]byte, 64)}}, 64)
	escaped := client.Header{Name: string(make([]byte, 60<<10))} // six times as long in JSON
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for _, q := range []*sizedQueue{
		{name: "bodies", messages: [2][]client.Message{repeat(4, 1<<20-1), repeat(1, 3<<20)}},
		{name: "headers", messages: [2][]client.Message{repeat(990, 0, small...), repeat(1, 1)}},
		{name: "json", messages: [2][]client.Message{repeat(12, 0, escaped), repeat(1, 1<<20)},
			encoding: connect.WithProtoJSON()},
	} {
		q.partitionFleet = partitionFleet{T: t, d: d, ctx: ctx}
		q.http = &http.Client{Transport: withHeader{transport, "Tierq-Tenant", api.TenantOf(ctx)}}
		q.c = q.client(client.Options{})
		q.queue(q.name, 2, &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, MaxBodyBytes: 3 << 20})
		q.fill(0)
		run := func(name string, test func()) {
			t.Run(q.name+"/"+name, func(t *testing.T) { q.T = t; test() })
		}
		run("Browse", q.testBrowse)
		run("Receive", q.testReceive)
		run("Consume", q.testConsume)
		run("ClaimIdle", q.testClaim)
		run("ListDeadLetters", q.testDead)
		run("ListDelayed", q.testDelayed)
	}
}

func (q *sizedQueue) total() int { return len(q.messages[0]) + len(q.messages[1]) }

func (q *sizedQueue) fill(delay time.Duration) {
	for p, messages := range q.messages {
		key := []byte{0}
		for tierqv1.PartitionOfKey(key, 2) != uint32(p) {
			key[0]++
		}
		for i := range messages {
			messages[i].Key, messages[i].Delay = key, delay
		}
		_, err := q.c.Publish(q.ctx, q.name, messages...)
		require.NoError(q, err)
	}
}

func (q *sizedQueue) group(name string) string {
	_, err := q.c.CreateGroup(q.ctx, &tierqv1.CreateGroupRequest{
		Queue: q.name, Name: name, HomeHost: 1,
		Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000, RecordAfterMs: 3_600_000},
	})
	require.NoError(q, err)
	return name
}

// nextHost returns the arguments for a client of each full host in turn, so that some calls are forwarded.
func (q *sizedQueue) nextHost() (connect.HTTPClient, string, connect.ClientOption) {
	q.turn++
	return q.http, "http://" + q.d.Nodes[q.turn%2].APIAddr().String(),
		connect.WithClientOptions(cmp.Or(q.encoding, connect.WithGRPC()), connect.WithReadMaxBytes(4<<20-1))
}

// servedElsewhere reports whether the host is not the home, or has no leader yet.
func servedElsewhere(err error) bool {
	return connect.CodeOf(err) == connect.CodeFailedPrecondition || connect.CodeOf(err) == connect.CodeUnavailable
}

func askSized[Res, Req any](q *sizedQueue, procedure string, req *Req) *Res {
	q.Helper()
	for {
		hc, url, options := q.nextHost()
		res, err := connect.NewClient[Req, Res](hc, url+procedure, options).CallUnary(q.ctx, connect.NewRequest(req))
		if !servedElsewhere(err) {
			require.NoError(q, err)
			return res.Msg
		}
	}
}

type placed interface {
	GetPartition() uint32
	GetAddress() uint64
}

func distinctPlaces[M placed](list []M) int {
	seen := map[[2]uint64]bool{}
	for _, m := range list {
		seen[[2]uint64{uint64(m.GetPartition()), m.GetAddress()}] = true
	}
	return len(seen)
}

func requireEachOnce[M placed](q *sizedQueue, list []M) {
	q.Helper()
	require.Equal(q, q.total(), len(list))
	require.Equal(q, q.total(), distinctPlaces(list))
}

// Leases last an hour, so a message that is leased but not delivered keeps these loops from ending.
func (q *sizedQueue) testReceive() {
	for _, req := range []*tierqv1.ReceiveRequest{
		{Group: q.group("all")},
		{Group: q.group("greedy"), MaxBytes: 32 << 20},
		{Group: q.group("one"), MaxBytes: 32 << 20, Partition: proto.Uint32(0)},
	} {
		req.Queue, req.MaxMessages = q.name, 1000
		want := q.total()
		if req.Partition != nil {
			want = len(q.messages[0])
		}
		var got []*tierqv1.Message
		for distinctPlaces(got) < want {
			got = append(got, askSized[tierqv1.ReceiveResponse](q, rpc.GroupServiceReceiveProcedure, req).Messages...)
		}
		for _, m := range got {
			require.EqualValues(q, 1, m.Attempt)
		}
	}
}

func (q *sizedQueue) testConsume() {
	start := &tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{Start: &tierqv1.ConsumeStart{
		Queue: q.name, Group: q.group("stream"), Partition: proto.Uint32(0), WindowMessages: 1000, WindowBytes: 64 << 20,
	}}}
	ctx, cancel := context.WithCancel(q.ctx)
	defer cancel()
	var got []*tierqv1.Message
	for {
		stream := rpc.NewStreamServiceClient(q.nextHost()).Consume(ctx)
		require.NoError(q, stream.Send(start))
		q.Cleanup(func() { _, _ = stream.CloseRequest(), stream.CloseResponse() })
		for push, err := stream.Receive(); !servedElsewhere(err); push, err = stream.Receive() {
			require.NoError(q, err)
			if got = append(got, push.GetMessages().GetMessages()...); distinctPlaces(got) == len(q.messages[0]) {
				return
			}
		}
	}
}

// leaseAll receives every message with the Go client, which takes answers of any size.
func (q *sizedQueue) leaseAll(group string) (receipts []string) {
	for p, messages := range q.messages {
		for want := len(receipts) + len(messages); len(receipts) < want; {
			ds, err := q.c.Receive(q.ctx, q.name, group, client.ReceiveOptions{Max: 1000, Partition: new(uint32(p))})
			require.NoError(q, err)
			for _, d := range ds {
				receipts = append(receipts, d.Receipt)
			}
		}
	}
	return receipts
}

func (q *sizedQueue) testClaim() {
	req := &tierqv1.ClaimIdleRequest{Queue: q.name, Group: q.group("claim"), MaxMessages: 1000, MaxBytes: 32 << 20}
	q.leaseAll(req.Group)
	claimed, released := 0, 0
	for claimed+released < q.total() {
		res := askSized[tierqv1.ClaimIdleResponse](q, rpc.GroupServiceClaimIdleProcedure, req)
		var receipts []string
		for _, m := range res.Messages {
			require.EqualValues(q, 2, m.Attempt)
			receipts = append(receipts, m.Receipt)
		}
		if len(receipts) > 0 {
			_, err := q.c.Ack(q.ctx, q.name, req.Group, receipts...)
			require.NoError(q, err)
		}
		claimed, released = claimed+len(receipts), released+int(res.Skipped)
	}
	if q.encoding == nil {
		require.Zero(q, released, "protobuf always has room for what was claimed")
	}
	for released > 0 {
		again := &tierqv1.ReceiveRequest{Queue: q.name, Group: req.Group}
		released -= len(askSized[tierqv1.ReceiveResponse](q, rpc.GroupServiceReceiveProcedure, again).Messages)
	}
}

func (q *sizedQueue) testDead() {
	group := q.group("dead")
	_, err := q.c.Reject(q.ctx, q.name, group, "bad", q.leaseAll(group)...)
	require.NoError(q, err)
	for _, prefix := range []string{"", "bad"} {
		req := &tierqv1.ListDeadLettersRequest{Queue: q.name, Group: group, Limit: 1000, ReasonPrefix: prefix}
		var got []*tierqv1.DeadLetter
		for req.FromAddress = 1; req.FromAddress != 0; {
			page := askSized[tierqv1.ListDeadLettersResponse](q, rpc.GroupServiceListDeadLettersProcedure, req)
			got = append(got, page.DeadLetters...)
			req.FromPartition, req.FromAddress = page.NextPartition, page.NextAddress
		}
		requireEachOnce(q, got)
	}
	var got []*tierqv1.DeadLetter
	for from := uint64(1); from != 0 && len(got) <= q.total(); {
		page, next, err := q.c.ListDeadLetters(q.ctx, q.name, group, from, 1000)
		require.NoError(q, err)
		got, from = append(got, page...), next
	}
	requireEachOnce(q, got)
}

func (q *sizedQueue) testBrowse() {
	var got []*tierqv1.BrowsedMessage
	for req := (&tierqv1.BrowseRequest{Queue: q.name, Limit: 1000, FromAddress: 1}); req.FromAddress != 0; {
		page := askSized[tierqv1.BrowseResponse](q, rpc.AdminServiceBrowseProcedure, req)
		got = append(got, page.Messages...)
		req.FromPartition, req.FromAddress = page.NextPartition, page.NextAddress
	}
	requireEachOnce(q, got)
}

func (q *sizedQueue) testDelayed() {
	q.fill(time.Hour)
	req := &tierqv1.ListDelayedRequest{Queue: q.name, Limit: 1000, WithBodies: true}
	var got []*tierqv1.DelayedMessage
	for more := true; more; more = req.After != nil {
		page := askSized[tierqv1.ListDelayedResponse](q, rpc.AdminServiceListDelayedProcedure, req)
		got, req.After = append(got, page.Messages...), page.Next
	}
	requireEachOnce(q, got)
}

func TestMessageAboveFourMiBComesAlone(t *testing.T) {
	fleettest.Run(t, testMessageAboveFourMiBComesAlone)
}

func testMessageAboveFourMiBComesAlone(t *testing.T) {
	d, ctx := devFleet(t)
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	f.c = f.client(client.Options{})
	f.queue("q", 1, &tierqv1.QueueOptions{MaxBodyBytes: 5 << 20})
	messages := []client.Message{{}, {Body: make([]byte, 5<<20)}, {}}
	_, err := f.c.Publish(ctx, "q", messages...)
	require.NoError(t, err)
	for i, m := range messages {
		page, err := f.c.Browse(ctx, &tierqv1.BrowseRequest{Queue: "q", FromAddress: uint64(i + 1)})
		require.NoError(t, err)
		require.Equal(t, 1, len(page.Messages))
		ds, err := f.c.Receive(ctx, "q", "", client.ReceiveOptions{Max: 10, Wait: 20 * time.Second})
		require.NoError(t, err)
		require.Equal(t, 1, len(ds))
		require.Equal(t, len(m.Body), len(ds[0].Body))
	}
}
