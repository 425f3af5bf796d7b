package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/internal/apierror"
	kept "github.com/tierq/tierq/node/internal/history"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// viewer calls one host's MonitorService as the console does, and uses the fleet with the same token and tenant.
type viewer struct {
	testing.TB
	tierqv1connect.MonitorServiceClient
	ctx context.Context
	c   *client.Client
}

func newViewer(t testing.TB, ctx context.Context, n *Node, token, tenant string) viewer {
	transport := &http.Transport{DialContext: network.DialHTTP}
	t.Cleanup(transport.CloseIdleConnections)
	calls := &http.Client{
		Transport: withHeader{withHeader{transport, "Authorization", "Bearer " + token}, "Tierq-Tenant", tenant},
	}
	o := client.Options{Addrs: []string{n.APIAddr().String()}, Token: token, Tenant: tenant}
	c, err := client.New(o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(ctx) })
	return viewer{t, tierqv1connect.NewMonitorServiceClient(calls, "http://"+o.Addrs[0], connect.WithGRPCWeb()), ctx, c}
}

func answer[Req, Resp any](v viewer, call route.Handler[Req, Resp], m *Req) *Resp {
	v.Helper()
	out, err := route.Call(v.ctx, call, m)
	require.NoError(v, err)
	return out
}

func refuses[Req, Resp any](v viewer, call route.Handler[Req, Resp], m *Req, want code.Code, text string) {
	v.Helper()
	_, err := route.Call(v.ctx, call, m)
	require.ErrorContains(v, err, text)
	require.Equal(v, want, apierror.Of(err).Code, "%v", err)
}

// shows repeats a call until check accepts its answer, and returns that answer.
func shows[Req, Resp any](v viewer, call route.Handler[Req, Resp], m *Req, check func(*assert.CollectT, *Resp)) *Resp {
	v.Helper()
	var out *Resp
	require.EventuallyWithT(v, func(t *assert.CollectT) {
		var err error
		out, err = route.Call(v.ctx, call, m)
		require.NoError(t, err)
		check(t, out)
	}, 2*time.Minute, 25*time.Millisecond)
	return out
}

type queueAnswer = tierqv1.GetQueueStatsResponse

func (v viewer) showsQueue(name string, check func(*assert.CollectT, *queueAnswer)) *queueAnswer {
	v.Helper()
	return shows(v, v.GetQueueStats, &tierqv1.GetQueueStatsRequest{Queue: name}, check)
}

func (v viewer) showsState(name string, want tierqv1.QueueState) *queueAnswer {
	v.Helper()
	return v.showsQueue(name, func(t *assert.CollectT, q *queueAnswer) {
		require.Equal(t, want, q.Stats.State)
		require.NotNil(t, q.Stats.Load)
	})
}

func (v viewer) showsOverview(check func(*assert.CollectT, *tierqv1.OverviewResponse)) *tierqv1.OverviewResponse {
	v.Helper()
	return shows(v, v.Overview, &tierqv1.OverviewRequest{}, check)
}

func (v viewer) names(r *tierqv1.ListQueueStatsRequest) (names []string) {
	v.Helper()
	for _, q := range answer(v, v.ListQueueStats, r).Queues {
		names = append(names, q.Name)
	}
	return names
}

func (v viewer) create(r *tierqv1.CreateQueueRequest, groups ...string) {
	v.Helper()
	_, err := v.c.CreateQueue(v.ctx, r)
	require.NoError(v, err)
	for _, name := range groups {
		config := &tierqv1.GroupConfig{LeaseMs: 3_600_000}
		_, err := v.c.CreateGroup(v.ctx, &tierqv1.CreateGroupRequest{Queue: r.Name, Name: name, Config: config})
		require.NoError(v, err)
	}
}

func (v viewer) send(queue string, partition uint32, n int) {
	v.Helper()
	messages := slices.Repeat([]client.Message{{Body: []byte("x")}}, n)
	_, err := v.c.PublishWith(v.ctx, queue, client.PublishOptions{Partition: &partition}, messages...)
	require.NoError(v, err)
}

// take leases n messages of a partition for group g, and returns their receipts.
func (v viewer) take(queue string, partition uint32, consumer string, n int) (receipts []string) {
	v.Helper()
	for len(receipts) < n {
		o := client.ReceiveOptions{Max: n - len(receipts), Partition: &partition, Consumer: consumer}
		got, err := v.c.Receive(v.ctx, queue, "g", o)
		require.NoError(v, err)
		for _, d := range got {
			receipts = append(receipts, d.Receipt)
		}
	}
	return receipts
}

func (v viewer) reject(queue, reason string, receipts []string) {
	v.Helper()
	_, err := v.c.Reject(v.ctx, queue, "g", reason, receipts...)
	require.NoError(v, err)
}

func (v viewer) reasons(r *tierqv1.ListDeadReasonsRequest) string {
	v.Helper()
	out := answer(v, v.ListDeadReasons, r)
	var text strings.Builder
	for _, reason := range out.Reasons {
		fmt.Fprintf(&text, "%s=%d ", reason.Reason, reason.Count)
	}
	return fmt.Sprintf("%sof %d, incomplete %t", &text, out.Counted, out.Incomplete)
}

func checksOf(groups []*tierqv1.FindingGroup) (checks []string) {
	for _, g := range groups {
		checks = append(checks, g.Check)
	}
	return checks
}

const (
	stateHealthy = tierqv1.QueueState_QUEUE_STATE_HEALTHY
	stateOneDisk = tierqv1.QueueState_QUEUE_STATE_ONE_DISK
	stateStopped = tierqv1.QueueState_QUEUE_STATE_STOPPED
)

func TestMonitorOfASteadyFleet(t *testing.T) { fleettest.Run(t, testMonitorOfASteadyFleet) }

func testMonitorOfASteadyFleet(t *testing.T) {
	d, ctx := devFleet(t)
	for name, test := range map[string]func(viewer, *Node){
		"hosts": monitorShowsHosts, "figures": monitorShowsFigures, "groupless": monitorShowsGroupless,
		"reasons": monitorCountsReasons, "anew": monitorFollowsTheCatalog, "refusals": monitorRefuses,
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, newViewer(t, ctx, d.Nodes[0], "", "").c.PutTenant(ctx, &tierqv1.Tenant{Name: name}))
			test(newViewer(t, ctx, d.Nodes[0], "", name), d.Nodes[0])
		})
	}
}

func monitorShowsHosts(v viewer, _ *Node) {
	v.create(&tierqv1.CreateQueueRequest{Name: "q"}, "g")
	o := v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.Len(t, o.Hosts, 3)
		for _, h := range o.Hosts {
			require.True(t, h.Reported, h.Unreported)
		}
		require.Empty(t, slices.DeleteFunc(checksOf(o.Findings), func(c string) bool { return c == "open-files" }))
		require.Zero(t, o.Queues.Unknown+o.Queues.OneDisk+o.Queues.Stopped+o.Queues.AtRisk)
		require.NotZero(t, o.CatalogLeaderHost)
	})
	require.EqualValues(v, 1, o.Queues.Total)
	require.Len(v, o.NextLoss, 3)
	require.Equal(v, []string{"produce", "consume", "admin", "operator"}, o.Caller.Roles)
	require.False(v, o.Caller.TokenRequired)
	for _, h := range o.Hosts {
		require.Equal(v, h.Host.Id, h.Member.Id)
		require.NotZero(v, h.Reading.DiskTotalBytes, "host %d", h.Host.Id)
	}
}

func monitorShowsFigures(v viewer, _ *Node) {
	v.create(&tierqv1.CreateQueueRequest{Name: "q", Partitions: 2}, "g", "slow")
	v.showsState("q", stateHealthy)
	v.send("q", 0, 5)
	v.send("q", 1, 4)
	if q := answer(v, v.GetQueueStats, &tierqv1.GetQueueStatsRequest{Queue: "q"}); len(q.UnreportedHosts) == 0 {
		require.EqualValues(v, 9, q.Stats.Load.Waiting, "a message counts as soon as it is sent")
	}
	_, err := v.c.Publish(v.ctx, "q", client.Message{Body: []byte("x"), Delay: time.Hour})
	require.NoError(v, err)
	_, err = v.c.Ack(v.ctx, "q", "g", v.take("q", 0, "ann", 1)...)
	require.NoError(v, err)
	v.reject("q", "bad", v.take("q", 0, "ann", 1))
	v.take("q", 0, "ann", 1)
	v.take("q", 1, "ann", 2)
	v.take("q", 1, "", 1)
	_, err = v.c.PauseGroup(v.ctx, "q", "slow")
	require.NoError(v, err)

	check := func(t *assert.CollectT, s *tierqv1.QueueStats) {
		l := s.GetLoad()
		require.Equal(t, "waiting 10, delayed 1, dead 1, groups 2, in flight 4, consumers 2",
			fmt.Sprintf("waiting %d, delayed %d, dead %d, groups %d, in flight %d, consumers %d",
				l.GetWaiting(), l.GetDelayed(), l.GetDead(), l.GetGroups(), l.GetInFlight(), l.GetConsumers()))
		require.Equal(t, []string{"dead", "paused"}, s.Concerns)
		require.Positive(t, l.GetOldestAgeMs())
	}
	q := v.showsQueue("q", func(t *assert.CollectT, q *queueAnswer) { check(t, q.Stats) })
	shows(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{},
		func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) { check(t, l.Queues[0]) })
	require.Len(v, q.Partitions[1].Check.Replicas, 2)
	require.EqualValues(v, 3, q.Partitions[1].Load.GetInFlight())
	v.showsQueue("q", func(t *assert.CollectT, q *queueAnswer) {
		listed, err := v.c.ListGroups(v.ctx, "q")
		require.NoError(t, err)
		for _, g := range slices.Concat(listed, q.Groups) {
			for _, part := range append(g.Partitions, g) {
				part.OldestAgeMs, part.OldestAddress = 0, min(part.OldestAddress, 1)
			}
		}
		require.Equal(t, fmt.Sprint(listed), fmt.Sprint(q.Groups))
	})
	v.showsQueue("q", func(t *assert.CollectT, q *queueAnswer) {
		v.send("q", 0, 1)
		require.Positive(t, q.Stats.Load.GetInPerSecond())
	})
}

func monitorShowsGroupless(v viewer, _ *Node) {
	v.create(&tierqv1.CreateQueueRequest{Name: "work"})
	_, err := v.c.Publish(v.ctx, "work", client.Message{Body: []byte("x"), Delay: time.Hour})
	require.NoError(v, err)
	v.showsQueue("work", func(t *assert.CollectT, q *queueAnswer) {
		require.EqualValues(t, 1, q.Stats.Load.GetWaiting())
		require.Equal(t, new(uint64(0)), q.Stats.Load.OldestAgeMs, "a delayed message does not age")
	})
	v.send("work", 0, 2)
	shows(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{},
		func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) {
			require.EqualValues(t, 3, l.Queues[0].Load.GetWaiting())
			require.Positive(t, l.Queues[0].Load.GetOldestAgeMs())
		})
	logMode := &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMessages: 1000}
	v.create(&tierqv1.CreateQueueRequest{Name: "log", Options: logMode})
	v.send("log", 0, 2)
	v.showsQueue("log", func(t *assert.CollectT, q *queueAnswer) {
		require.EqualValues(t, 2, q.Stats.Load.GetMessages())
		require.Zero(t, q.Stats.Load.Waiting, "a log waits for no group")
		require.Equal(t, new(uint64(0)), q.Stats.Load.OldestAgeMs)
	})
	v.create(&tierqv1.CreateQueueRequest{Name: "small", Options: &tierqv1.QueueOptions{MaxMessages: 10}})
	v.send("small", 0, 9)
	v.showsQueue("small", func(t *assert.CollectT, q *queueAnswer) {
		require.Equal(t, []string{"full"}, q.Stats.Concerns)
		require.Equal(t, []string{"limits"}, checksOf(q.Findings))
	})
}

func monitorCountsReasons(v viewer, _ *Node) {
	v.create(&tierqv1.CreateQueueRequest{Name: "q", Partitions: 2}, "g")
	v.send("q", 0, 7)
	v.send("q", 1, 1)
	v.reject("q", "<b>", v.take("q", 0, "", 5))
	v.reject("q", "late", v.take("q", 0, "", 2))
	v.reject("q", "late", v.take("q", 1, "", 1))
	for want, r := range map[string]*tierqv1.ListDeadReasonsRequest{
		"<b>=5 late=3 of 8, incomplete false": {Limit: 8},
		"<b>=5 late=1 of 6, incomplete true":  {Limit: 6},
		"late=1 of 1, incomplete false":       {Partition: new(uint32(1))},
	} {
		r.Queue, r.Group = "q", "g"
		require.Equal(v, want, v.reasons(r))
	}
}

func monitorFollowsTheCatalog(v viewer, n *Node) {
	all, ofQueue := &tierqv1.ListQueueStatsRequest{}, &tierqv1.GetHistoryRequest{Queue: "q"}
	require.Empty(v, v.names(all))
	v.create(&tierqv1.CreateQueueRequest{Name: "q"})
	require.Equal(v, []string{"q"}, v.names(all))
	v.send("q", 0, 3)
	at := time.Now()
	for _, r := range []*tierqv1.GetHistoryRequest{ofQueue, {}} {
		shows(v, v.GetHistory, r, func(t *assert.CollectT, h *tierqv1.GetHistoryResponse) {
			at = at.Add(kept.Step)
			n.monitor.Sample(at)
			require.Contains(t, h.Waiting, float32(3))
			require.Len(t, h.InPerSecond, len(h.Waiting))
		})
	}
	require.Contains(v, answer(v, v.ListQueueStats, all).Queues[0].WaitingHistory, float32(3))

	require.NoError(v, v.c.DeleteQueue(v.ctx, "q"))
	require.Empty(v, v.names(all))
	require.Zero(v, answer(v, v.Overview, &tierqv1.OverviewRequest{}).Queues.Total)
	v.create(&tierqv1.CreateQueueRequest{Name: "q"})
	require.NotContains(v, answer(v, v.GetHistory, ofQueue).Waiting, float32(3))
	require.Zero(v, answer(v, v.ListQueueStats, all).Queues[0].Load.GetWaiting())
}

func monitorRefuses(v viewer, _ *Node) {
	v.create(&tierqv1.CreateQueueRequest{Name: "q"}, "g")
	long := strings.Repeat("x", 256)
	for text, r := range map[string]*tierqv1.ListQueueStatsRequest{
		"search: more than 255 bytes": {Search: long}, "view: 9": {View: 9}, "view: -1": {View: -1},
		"use one of again, consumers,": {Sort: "size"}, "limit: 201, use 1 to 200": {Limit: 201},
	} {
		refuses(v, v.ListQueueStats, r, code.InvalidArgument, text)
	}
	require.Empty(v, v.names(&tierqv1.ListQueueStatsRequest{Offset: 1<<32 - 1, Limit: 200}))
	for name, text := range map[string]string{"": "queue: say which", "a b": "no queue can", "none": "not exist"} {
		refuses(v, v.GetQueueStats, &tierqv1.GetQueueStatsRequest{Queue: name}, code.UnknownQueue, text)
		refuses(v, v.ListDeadReasons, &tierqv1.ListDeadReasonsRequest{Queue: name}, code.UnknownQueue, text)
	}
	refuses(v, v.GetHistory, &tierqv1.GetHistoryRequest{Queue: "none"}, code.UnknownQueue, "does not exist")
	refuses(v, v.GetHistory, &tierqv1.GetHistoryRequest{Queue: "q", AllTenants: true},
		code.InvalidArgument, "all_tenants:")
	type reasons = tierqv1.ListDeadReasonsRequest
	refuses(v, v.ListDeadReasons, &reasons{Queue: "q"}, code.UnknownGroup, "$default")
	refuses(v, v.ListDeadReasons, &reasons{Queue: "q", Group: "a b"}, code.InvalidName, "group:")
	refuses(v, v.ListDeadReasons, &reasons{Queue: "q", Group: "g", Limit: 100_001}, code.InvalidArgument, "limit:")
	refuses(v, v.ListDeadReasons, &reasons{Queue: "q", Partition: new(uint32(1))},
		code.UnknownPartition, "partition: 1")
}

func TestMonitorKeepsTenantsApart(t *testing.T) { fleettest.Run(t, testMonitorKeepsTenantsApart) }

func testMonitorKeepsTenantsApart(t *testing.T) {
	d, ctx := devFleet(t, wantTokens(t))
	n := d.Nodes[0]
	operator := newViewer(t, ctx, n, operatorToken, "")
	join := func(tenant string, roles ...string) viewer {
		require.NoError(t, operator.c.PutTenant(ctx, &tierqv1.Tenant{Name: tenant, MaxBytes: 1 << 30}))
		made, err := operator.c.CreateToken(ctx, &tierqv1.Token{Tenant: tenant, Roles: roles})
		require.NoError(t, err)
		for _, n := range d.Nodes[:2] {
			known := func() bool { _, ok := n.access.Bearer(made.Token); return ok }
			fleettest.Await(t, known)
		}
		return newViewer(t, ctx, n, made.Token, "")
	}
	at := time.Now()
	sampled := func(v viewer, r *tierqv1.GetHistoryRequest, waiting float32) {
		shows(v, v.GetHistory, r, func(t *assert.CollectT, h *tierqv1.GetHistoryResponse) {
			at = at.Add(kept.Step)
			n.monitor.Sample(at)
			require.Contains(t, h.Waiting, waiting)
		})
	}
	owner, other := join("acme", "admin"), join("secret", "admin")
	owner.create(&tierqv1.CreateQueueRequest{Name: "own"})
	other.create(&tierqv1.CreateQueueRequest{Name: "secret-q", Options: &tierqv1.QueueOptions{MaxMessages: 7}})
	owner.send("own", 0, 2)
	other.send("secret-q", 0, 7)
	shard := other.showsState("secret-q", stateHealthy).Queue.Partitions[0].Shard
	replica, _ := d.Nodes[1].raft.SelfReplica(shard)
	require.NoError(t, d.Nodes[1].raft.Quarantine(shard, replica, 1, "outvoted", false))

	whole, wholeHistory := &tierqv1.OverviewRequest{AllTenants: true}, &tierqv1.GetHistoryRequest{AllTenants: true}
	shows(operator, operator.Overview, whole, func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.EqualValues(t, 2, o.Queues.Total)
		require.Subset(t, checksOf(o.Findings), []string{"standing", "limits"})
		require.Len(t, o.Hosts[1].Reading.GetQuarantined(), 1)
		require.Equal(t, "secret-q", o.Hosts[1].Reading.Quarantined[0].Queue)
	})
	sampled(operator, wholeHistory, 9)
	guest := newViewer(t, ctx, n, operatorToken, "secret")
	require.Equal(t, []string{"secret-q"}, guest.names(&tierqv1.ListQueueStatsRequest{}))

	producer := join("acme", "produce")
	for _, v := range []viewer{owner, producer} {
		o := answer(v, v.Overview, whole)
		l := answer(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{AllTenants: true})
		require.NotContains(t, fmt.Sprint(o, l, v.showsState("own", stateHealthy)), "secret")
		require.Equal(t, [3]uint32{1, 1, 1}, [3]uint32{o.Queues.Total, l.Matched, l.ViewCounts[0]})
		require.NotContains(t, checksOf(o.Findings), "standing")
		require.True(t, o.Caller.TokenRequired)
		require.Empty(t, o.Moves)
		for _, h := range o.Hosts {
			require.True(t, h.Member == nil && h.Reading == nil)
		}
		sampled(v, wholeHistory, 2)
		require.NotContains(t, answer(v, v.GetHistory, wholeHistory).Waiting, float32(9))
		refuses(v, v.GetQueueStats, &tierqv1.GetQueueStatsRequest{Queue: "secret-q"}, code.UnknownQueue, "not exist")
		refuses(v, v.GetHistory, &tierqv1.GetHistoryRequest{Queue: "secret-q"}, code.UnknownQueue, "not exist")
	}
	require.Equal(t, []string{"produce", "consume", "admin"}, answer(owner, owner.Overview, whole).Caller.Roles)
	require.NotNil(t, owner.showsState("own", stateHealthy).Partitions[0].Check)
	require.Nil(t, producer.showsState("own", stateHealthy).Partitions[0].Check)
	refuses(producer, producer.ListDeadReasons, &tierqv1.ListDeadReasonsRequest{Queue: "own"},
		code.NotPermitted, "consume")
	stranger := newViewer(t, ctx, n, "none", "")
	refuses(stranger, stranger.Overview, whole, code.AuthFailed, "token")

	require.NoError(t, owner.c.DeleteQueue(ctx, "own"))
	require.NoError(t, operator.c.DeleteTenant(ctx, "acme"))
	heir := join("acme", "admin")
	require.NotContains(t, answer(heir, heir.GetHistory, &tierqv1.GetHistoryRequest{}).Waiting, float32(2))
	require.Empty(t, heir.names(&tierqv1.ListQueueStatsRequest{AllTenants: true}))
	refuses(owner, owner.Overview, whole, code.AuthFailed, "token")
}

func TestMonitorOfASingleServer(t *testing.T) { fleettest.Run(t, testMonitorOfASingleServer) }

func testMonitorOfASingleServer(t *testing.T) {
	g := newGrowing(t)
	v := newViewer(t, g.ctx, g.first, "", "")
	v.create(&tierqv1.CreateQueueRequest{Name: "q"})
	require.Empty(t, v.showsState("q", stateOneDisk).Findings, "the finding about the fleet is not one about the queue")
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.EqualValues(t, 1, o.Queues.OneDisk)
		require.Contains(t, checksOf(o.Findings), "copies")
	})
}
