package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// quotaTenant is one tenant of a fleet, with a queue "q". Its groups have their homes on host 1.
type quotaTenant struct {
	*testing.T
	ctx       context.Context
	d         *Dev
	name      string
	c         *client.Client
	transport *http.Transport
}

func newQuotaTenant(t *testing.T, d *Dev, name string) *quotaTenant {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	f := &quotaTenant{T: t, ctx: ctx, d: d, name: name}
	f.transport = &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
	f.transport.Protocols.SetUnencryptedHTTP2(true)
	options := client.Options{Addrs: []string{d.Nodes[0].APIAddr().String()}, Tenant: name}
	var err error
	f.c, err = client.New(options)
	require.NoError(t, err)
	t.Cleanup(func() { cancel(); _ = f.c.Close(ctx); f.transport.CloseIdleConnections() })
	return f
}

// Do makes the tenant an HTTP client that repeats nothing.
func (f *quotaTenant) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Tierq-Tenant", f.name)
	return f.transport.RoundTrip(r)
}

func (f *quotaTenant) at(node int) (connect.HTTPClient, string) {
	return f, "http://" + f.d.Nodes[node].APIAddr().String()
}

func (f *quotaTenant) await(state func(t *assert.CollectT)) {
	f.Helper()
	require.EventuallyWithT(f, state, time.Minute, 10*time.Millisecond)
}

func (f *quotaTenant) put(t *tierqv1.Tenant) {
	t.Name = f.name
	// A new fleet takes limits once every host has reported its version.
	f.await(func(c *assert.CollectT) { require.NoError(c, f.c.PutTenant(f.ctx, t)) })
	f.await(func(t *assert.CollectT) {
		v, err := f.d.Nodes[0].raft.ReadCatalog(f.ctx)
		require.NoError(t, err)
		require.GreaterOrEqual(t, min(f.d.Nodes[0].member.View().Version(), f.d.Nodes[1].member.View().Version()), v.Version())
	})
}

func (f *quotaTenant) create(partitions uint32, options *tierqv1.QueueOptions, groups ...string) {
	_, err := f.c.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: "q", Partitions: partitions, Options: options})
	require.NoError(f, err)
	f.await(func(t *assert.CollectT) { // Calls that are not repeated need partitions that have committed before.
		for _, n := range f.d.Nodes[:2] {
			q, ok := n.member.View().Queue(f.name, "q")
			require.True(t, ok)
			for _, shard := range q.Shards {
				d, err := n.member.Partition(shard)
				require.NoError(t, err)
				require.NotZero(t, d.State().Meta().Options.Version)
			}
		}
	})
	for _, name := range groups {
		require.NoError(f, f.group(name))
	}
}

func (f *quotaTenant) group(name string) error {
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: "q", Name: name, HomeHost: 1, Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000, RecordAfterMs: 1},
	})
	return err
}

func (f *quotaTenant) send(messages ...client.Message) {
	_, err := f.c.Publish(f.ctx, "q", messages...)
	require.NoError(f, err)
}

// hold receives until a group holds n more messages, and returns their receipts.
func (f *quotaTenant) hold(group string, n int) (receipts []string) {
	for len(receipts) < n {
		ds, err := f.c.Receive(f.ctx, "q", group, client.ReceiveOptions{Max: n - len(receipts), Wait: time.Second})
		require.NoError(f, err)
		for _, d := range ds {
			receipts = append(receipts, d.Receipt)
		}
	}
	return receipts
}

func (f *quotaTenant) ack(group string, receipts []string) {
	settled, err := f.c.Ack(f.ctx, "q", group, receipts...)
	require.NoError(f, err)
	for _, s := range settled {
		require.Nil(f, s.Err)
	}
}

func (f *quotaTenant) receive(ctx context.Context, group string, waitMs uint32) error {
	request := &tierqv1.ReceiveRequest{Queue: "q", Group: group, WaitMs: &waitMs}
	_, err := tierqv1connect.NewGroupServiceClient(f.at(0)).Receive(ctx, connect.NewRequest(request))
	return err
}

func (f *quotaTenant) publish(queue string, n int) error {
	request := &tierqv1.PublishRequest{Queue: queue, Messages: slices.Repeat([]*tierqv1.OutMessage{{}}, n)}
	_, err := tierqv1connect.NewQueueServiceClient(f.at(0)).Publish(f.ctx, connect.NewRequest(request))
	return err
}

type quotaStream = connect.BidiStreamForClient[tierqv1.ConsumeRequest, tierqv1.ConsumeResponse]

func (f *quotaTenant) consume(group string) (*quotaStream, error) {
	s := tierqv1connect.NewStreamServiceClient(f.at(0)).Consume(f.ctx)
	f.Cleanup(func() { _, _ = s.CloseRequest(), s.CloseResponse() })
	start := &tierqv1.ConsumeStart{Queue: "q", Group: group, Partition: new(uint32), WindowMessages: 1000}
	_ = s.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{Start: start}}) // Receive tells.
	_, err := s.Receive()
	return s, err
}

func quotaCode(err error) code.Code {
	if e, ok := errors.AsType[*code.Error](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) > 0 {
		detail, _ := e.Details()[0].Value()
		return code.Code(detail.(*tierqv1.ErrorDetail).Code)
	}
	return 0
}

func requireOverQuota(t require.TestingT, err error, want code.Code, fix string) {
	require.ErrorContains(t, err, fix)
	require.Equal(t, want, quotaCode(err), "%v", err)
}

// awaitUse waits until the list of tenants at host 2 and the metrics of host 1 show a use.
func (f *quotaTenant) awaitUse(quota string, want int) {
	f.Helper()
	f.await(func(t *assert.CollectT) {
		access := tierqv1connect.NewAccessServiceClient(f.at(1))
		list, err := access.ListTenants(f.ctx, connect.NewRequest(&tierqv1.ListTenantsRequest{}))
		require.NoError(t, err)
		own := list.Msg.Tenants[slices.IndexFunc(list.Msg.Tenants, func(t *tierqv1.Tenant) bool { return t.Name == f.name })]
		require.EqualValues(t, want, map[string]uint32{
			"bytes": uint32(own.ChargedBytes), "partitions": own.Partitions.Used,
			"groups": own.Groups.Used, "leases": own.Leases.Used, "streams": own.Streams.Used,
		}[quota])
		families, err := f.d.Nodes[0].registry.Gather()
		require.NoError(t, err)
		shown := map[[2]string]float64{}
		for _, family := range families {
			for _, m := range family.Metric {
				if family.GetName() == "tierq_tenant_quota_used" {
					shown[[2]string{m.Label[0].GetValue(), m.Label[1].GetValue()}] = m.Gauge.GetValue()
				}
			}
		}
		require.EqualValues(t, want, shown[[2]string{quota, f.name}])
	})
}

func TestQuotas(t *testing.T) { fleettest.Run(t, testQuotas) }

func testQuotas(t *testing.T) {
	d, _ := devFleet(t)
	for _, c := range []struct {
		name string
		test func(*quotaTenant)
	}{
		{"leases", testLeaseQuota}, {"moves", testMovesKeepToLeaseQuota}, {"streams", testStreamQuota},
		{"receipts", testReceiptsCountAsStreams}, {"groups", testGroupQuota}, {"default-group", testDefaultGroupQuota},
		{"rate", testRateChargesWholeBatches}, {"client-at-rate", testClientKeepsToRate},
		{"restore", testRestoreQuota},
		{"overhead", testOverheadIsCharged}, {"dedup-expiry", testDedupIDsRunOutWithoutTraffic},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(newQuotaTenant(t, d, c.name)) })
	}
}

func testLeaseQuota(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxLeases: new(uint32(10))})
	f.put(&tierqv1.Tenant{MaxQueues: 1}) // as an older client would
	f.create(1, nil, "g", "h")
	require.NoError(f, f.publish("q", 20))
	held := f.hold("g", 10)
	requireOverQuota(f, f.receive(f.ctx, "h", 20_000), code.ConsumerLimit, "--max-leases")
	f.awaitUse("leases", 10)

	paused, err := f.consume("h")
	require.NoError(f, err)
	f.ack("g", held[:1])
	pushed, err := paused.Receive()
	require.NoError(f, err)
	require.Len(f, pushed.GetMessages().GetMessages(), 1)
	f.put(&tierqv1.Tenant{MaxLeases: new(uint32(15))})
	f.awaitUse("leases", 15)
	require.NoError(f, f.c.DeleteQueue(f.ctx, "q"))
	f.awaitUse("leases", 0)
	f.awaitUse("streams", 0)
}

func testMovesKeepToLeaseQuota(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxLeases: new(uint32(10))})
	f.create(1, nil, "g", "h")
	f.send(make([]client.Message, 10)...)
	f.hold("g", 10)
	_, err := f.c.MoveGroup(f.ctx, "q", "g", 2)
	require.NoError(f, err)
	f.hold("h", 10)
	_, err = f.c.MoveGroup(f.ctx, "q", "h", 2)
	requireOverQuota(f, err, code.LimitReached, "--max-leases")
}

func testStreamQuota(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxStreams: new(uint32(2))})
	f.create(4, nil, "g")
	first, err := f.consume("g")
	require.NoError(f, err)
	requireOverQuota(f, f.receive(f.ctx, "g", 1), code.MaxWaitingPulls, "counts as 2")
	_, err = tierqv1connect.NewGroupServiceClient(f.at(0)).Receive(f.ctx,
		connect.NewRequest(&tierqv1.ReceiveRequest{Queue: "q", Group: "g", Forward: true}))
	requireOverQuota(f, err, code.MaxWaitingPulls, "counts as 2")
	second, err := f.consume("g")
	require.NoError(f, err)
	_, err = f.consume("g")
	requireOverQuota(f, err, code.QuotaExceeded, "--max-streams")
	require.NoError(f, f.receive(f.ctx, "g", 0), "a receive that does not wait is free")
	require.NoError(f, errors.Join(first.CloseRequest(), second.CloseRequest()))
	f.awaitUse("streams", 0)

	ctx, hangUp := context.WithCancel(f.ctx)
	defer hangUp()
	ended := make(chan error, 1)
	go func() { ended <- f.receive(ctx, "g", 20_000) }()
	f.awaitUse("streams", 2)
	hangUp()
	require.Error(f, <-ended)
	f.awaitUse("streams", 0)
}

func testReceiptsCountAsStreams(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxStreams: new(uint32(2))})
	f.create(1, nil, "g")
	require.NoError(f, f.publish("q", 900))
	_, err := f.consume("g")
	require.NoError(f, err)
	f.awaitUse("leases", 512)
	f.put(&tierqv1.Tenant{MaxStreams: new(uint32(0))})
	f.awaitUse("leases", 900)
	f.awaitUse("streams", 4)
}

func testGroupQuota(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxGroups: new(uint32(7))})
	f.create(2, nil)
	create := func(node int, name string) error {
		for {
			request := connect.NewRequest(&tierqv1.CreateGroupRequest{Queue: "q", Name: name})
			_, err := tierqv1connect.NewGroupServiceClient(f.at(node)).CreateGroup(f.ctx, request)
			if quotaCode(err) != code.QuotaExceeded { // That code says that the other creations have not ended.
				return err
			}
		}
	}
	errs := make([]error, 12)
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() { errs[i] = create(i%2, fmt.Sprint("g", i)) })
	}
	calls.Wait()
	groups, err := f.c.ListGroups(f.ctx, "q")
	require.NoError(f, err)
	require.Equal(f, 3, len(groups))
	for _, err := range slices.DeleteFunc(errs, func(err error) bool { return err == nil }) {
		requireOverQuota(f, err, code.LimitReached, "--max-groups")
	}
	f.awaitUse("groups", 6)
	require.NoError(f, create(1, groups[0].Name), "a repeat needs no room")
	require.NoError(f, f.c.DeleteGroup(f.ctx, "q", groups[0].Name))
	require.NoError(f, create(1, "next"), "the room is free at once")

	grow := func() error {
		request := connect.NewRequest(&tierqv1.GrowQueueRequest{Queue: "q", Partitions: 3})
		_, err := tierqv1connect.NewAdminServiceClient(f.at(0)).GrowQueue(f.ctx, request)
		return err
	}
	requireOverQuota(f, grow(), code.LimitReached, "--max-groups")
	f.awaitUse("partitions", 2)
	f.put(&tierqv1.Tenant{MaxGroups: new(uint32(9))})
	require.NoError(f, grow())
	requireOverQuota(f, create(0, "late"), code.LimitReached, "--max-groups")
	f.await(func(t *assert.CollectT) {
		q, _ := f.d.Nodes[0].member.View().Queue(f.name, "q")
		require.Len(t, q.Shards, 3)
	})
	f.awaitUse("groups", 9)
}

func testDefaultGroupQuota(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxGroups: new(uint32(1))})
	f.create(2, nil)
	requireOverQuota(f, f.receive(f.ctx, "", 0), code.LimitReached, "--max-groups")
	s, err := f.consume("")
	require.NoError(f, err)
	_, err = s.Receive()
	requireOverQuota(f, err, code.LimitReached, "--max-groups")
	f.awaitUse("groups", 0)
	f.put(&tierqv1.Tenant{MaxGroups: new(uint32(2))})
	f.await(func(t *assert.CollectT) { require.NoError(t, f.receive(f.ctx, "", 0)) })
	f.awaitUse("groups", 2)
}

func testRateChargesWholeBatches(f *quotaTenant) {
	f.put(&tierqv1.Tenant{PublishRate: 10})
	f.create(1, nil)
	require.Equal(f, code.UnknownQueue, quotaCode(f.publish("typo", 10_000)))
	require.NoError(f, f.publish("q", 10_000), "a refused batch leaves no debt")
	err := f.publish("q", 1)
	requireOverQuota(f, err, code.RateLimited, "tenant configure")
	detail, _ := err.(*connect.Error).Details()[0].Value()
	require.EqualValues(f, 60_000, detail.(*tierqv1.ErrorDetail).RetryAfterMs, "the debt lasts 1,000 s")
}

func testClientKeepsToRate(f *quotaTenant) {
	f.put(&tierqv1.Tenant{PublishRate: 200})
	f.create(1, &tierqv1.QueueOptions{StrictSequence: true})
	f.send(make([]client.Message, 220)...)
	f.send(make([]client.Message, 20)...)
	q, err := f.c.DescribeQueue(f.ctx, "q")
	require.NoError(f, err)
	require.EqualValues(f, 240, q.Messages)
}

func (f *quotaTenant) sendDedupIDs(n int) {
	request := &tierqv1.PublishRequest{Queue: "q"}
	for i := range n {
		request.Messages = append(request.Messages, &tierqv1.OutMessage{DedupId: fmt.Append(nil, i)})
	}
	_, err := tierqv1connect.NewQueueServiceClient(f.at(0)).Publish(f.ctx, connect.NewRequest(request))
	require.NoError(f, err)
}

func testOverheadIsCharged(f *quotaTenant) {
	f.put(&tierqv1.Tenant{})
	f.create(1, &tierqv1.QueueOptions{DedupMs: 86_400_000}, "g")
	f.sendDedupIDs(100)
	f.awaitUse("bytes", 100*(48+64))
	f.ack("g", f.hold("g", 100))
	f.awaitUse("bytes", 100*64)
	f.put(&tierqv1.Tenant{MaxBytes: 6000})
	requireOverQuota(f, f.publish("q", 1), code.QuotaExceeded, "--max-bytes")
}

func testDedupIDsRunOutWithoutTraffic(f *quotaTenant) {
	f.put(&tierqv1.Tenant{MaxBytes: 300_000})
	f.create(1, &tierqv1.QueueOptions{DedupMs: 1})
	f.sendDedupIDs(5000)
	f.awaitUse("bytes", 5000*48)
}

func testRestoreQuota(f *quotaTenant) {
	source := newQuotaTenant(f.T, f.d, "source")
	source.put(&tierqv1.Tenant{})
	source.create(1, nil, "g", "h")
	source.sendDedupIDs(10)
	source.awaitUse("bytes", 1120)
	admit := func(bytes uint64, groups uint32) error {
		f.put(&tierqv1.Tenant{MaxBytes: bytes, MaxGroups: &groups})
		filled, _ := f.d.Nodes[0].member.View().Queue(source.name, "q")
		done, err := f.d.Nodes[0].quotas.AdmitRestore(f.ctx, f.name, filled, 0)
		if err == nil {
			done()
		}
		return err
	}
	requireOverQuota(f, admit(1119, 2), code.LimitReached, "--max-bytes")
	requireOverQuota(f, admit(1120, 1), code.LimitReached, "--max-groups")
	require.NoError(f, admit(1120, 2))
}

func TestStoredStateAboveHostBoundsStaysUsable(t *testing.T) {
	fleettest.Run(t, testStoredStateAboveHostBoundsStaysUsable)
}

func testStoredStateAboveHostBoundsStaysUsable(t *testing.T) {
	dir := t.TempDir()
	d, _ := devFleet(t, inDir(dir))
	f := newQuotaTenant(t, d, "default")
	f.create(1, nil, "g", "h", "i")
	require.NoError(t, f.publish("q", 20))
	held := f.hold("g", 10)
	_, err := f.c.Extend(f.ctx, "q", "g", time.Hour, held...) // An extend returns once the leases are stored.
	require.NoError(t, err)
	require.NoError(t, f.d.Close())

	d, _ = devFleet(t, inDir(dir), func(c *Config) { c.Bounds = Bounds{MaxGroups: 1, MaxLeases: 4, MaxStreams: 2} })
	f = newQuotaTenant(t, d, "default")
	f.ack("g", held)
	requireOverQuota(t, f.group("more"), code.LimitReached, "bounds.max_groups")
	_, err = f.c.MoveGroup(f.ctx, "q", "h", 1)
	require.NoError(t, err)
	f.hold("h", 4)
	requireOverQuota(t, f.receive(f.ctx, "h", 20_000), code.ConsumerLimit, "bounds.max_leases")
	f.awaitUse("streams", 0)
	for range 2 {
		_, err = f.consume("h")
		require.NoError(t, err)
	}
	_, err = f.consume("h")
	requireOverQuota(t, err, code.QuotaExceeded, "bounds.max_streams")
}
