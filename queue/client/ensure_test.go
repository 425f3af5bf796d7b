package client_test

import (
	"context"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

func writes(f *clienttest.Fleet) (n int) {
	for _, call := range []string{"CreateQueue", "ConfigureQueue", "GrowQueue", "CreateGroup", "ConfigureGroup"} {
		n += f.Calls(call)
	}
	return n
}

func TestEnsureSendsEveryField(t *testing.T) { fleettest.Run(t, testEnsureSendsEveryField) }

func testEnsureSendsEveryField(t *testing.T) {
	f := clienttest.New(t, 1)
	c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
	const ms = time.Millisecond
	require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{
		Partitions: 2, KeyOrder: true, StrictSequence: true, StrictDurability: true, MaxBodyBytes: 1, MaxBytes: 2,
		MaxMessages: 3, DropOldest: true, TTL: 4 * ms, MaxDelay: 5 * ms, DedupWindow: 6 * ms, Log: true,
		RetainAge: 7 * ms, RetainBytes: 8, RetainMessages: 9,
	}))
	require.NoError(t, c.EnsureGroup(ctx, "q", "", client.GroupSpec{
		Lease: ms, MaxAttempts: 2, Backoff: 3 * ms, BackoffFactor: 1.001, BackoffCap: 4 * ms, Jitter: 0.2,
		Delays: []time.Duration{0, 5 * ms}, MaxInFlight: 7, MaxInFlightPerConsumer: 6, SingleActiveConsumer: true,
		RecordAfter: 8 * ms, DeadLetterQueue: "dead", KeyBatches: true, UnlimitedAttempts: true, DeadAtReceive: true,
	}))
	q, err := c.DescribeQueue(ctx, "q")
	require.NoError(t, err)
	require.Len(t, q.Partitions, 2)
	require.True(t, proto.Equal(&tierqv1.QueueOptions{
		Ordering: 1, StrictSequence: true, Durability: 1, MaxBodyBytes: 1, MaxBytes: 2, MaxMessages: 3, Overflow: 1,
		TtlMs: 4, MaxDelayMs: 5, DedupMs: 6, Mode: 1, RetainMs: 7, RetainBytes: 8, RetainMessages: 9,
	}, q.Options), "%v", q.Options)
	require.Equal(t, "$default", q.Groups[0].Name)
	require.True(t, proto.Equal(&tierqv1.GroupConfig{
		LeaseMs: 1, MaxAttempts: 2, BackoffBaseMs: 3, BackoffFactorPermille: 1001, BackoffCapMs: 4, JitterPermille: 200,
		DelaysMs: []uint64{0, 5}, MaxInFlight: 7, MaxInFlightPerConsumer: 6, SingleActiveConsumer: true,
		RecordAfterMs: 8, DeadLetterQueue: "dead", KeyBatches: true, UnlimitedAttempts: true, DeadAtReceive: true,
	}, q.Groups[0].Config), "%v", q.Groups[0].Config)
}

func TestEnsureChangesOnceAndOnlyWhatIsNamed(t *testing.T) {
	fleettest.Run(t, testEnsureChangesOnceAndOnlyWhatIsNamed)
}

func testEnsureChangesOnceAndOnlyWhatIsNamed(t *testing.T) {
	f := clienttest.New(t, 2)
	c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
	require.NoError(t, c.EnsureQueue(ctx, "q2", client.QueueSpec{KeyOrder: true}), "q is a prefix of this name")
	startAll := func(q client.QueueSpec, g client.GroupSpec) {
		var instances sync.WaitGroup
		for range 8 {
			instances.Go(func() {
				assert.NoError(t, c.EnsureQueue(ctx, "q", q))
				assert.NoError(t, c.EnsureGroup(ctx, "q", "g", g))
			})
		}
		instances.Wait()
	}
	startAll(client.QueueSpec{MaxMessages: 9}, client.GroupSpec{MaxAttempts: 3, BackoffCap: time.Second})
	queue, group := client.QueueSpec{Partitions: 3, TTL: time.Hour}, client.GroupSpec{Backoff: time.Minute}
	startAll(queue, group)
	q, err := c.DescribeQueue(ctx, "q")
	require.NoError(t, err)
	require.Len(t, q.Partitions, 3)
	require.True(t, proto.Equal(&tierqv1.QueueOptions{MaxMessages: 9, TtlMs: 3_600_000, Version: 1}, q.Options))
	g := q.Groups[0]
	require.EqualValues(t, 1, g.ConfigVersion)
	want := &tierqv1.GroupConfig{MaxAttempts: 3, BackoffBaseMs: 60_000, BackoffCapMs: 60_000}
	require.True(t, proto.Equal(want, g.Config), "%v", g.Config)

	before := writes(f)
	startAll(queue, group)
	startAll(client.QueueSpec{Partitions: 1}, client.GroupSpec{StartLatest: true})
	require.Equal(t, before, writes(f))
}

func TestEnsureLooksAgainAfterALostAnswer(t *testing.T) {
	fleettest.Run(t, testEnsureLooksAgainAfterALostAnswer)
}

func testEnsureLooksAgainAfterALostAnswer(t *testing.T) {
	f := fleetWithQueue(t, 1)
	c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
	f.SetHook(func(call clienttest.Call) clienttest.Fate {
		changes := call.Procedure == "ConfigureQueue" || call.Procedure == "ConfigureGroup"
		return clienttest.Fate{LoseRequest: changes && call.N == 1, LoseAnswer: changes && call.N == 2}
	})
	require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{MaxMessages: 9}))
	require.NoError(t, c.EnsureGroup(ctx, "q", "g", client.GroupSpec{MaxAttempts: 9}))
	require.Equal(t, 2, f.Calls("ConfigureQueue"))
	require.Equal(t, 2, f.Calls("ConfigureGroup"))
}

func TestEnsureRefusals(t *testing.T) { fleettest.Run(t, testEnsureRefusals) }

func testEnsureRefusals(t *testing.T) {
	f := fleetWithQueue(t, 1)
	c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
	refused := func(err error, want code.Code, text string) {
		t.Helper()
		requireCode(t, err, want, code.EffectNone)
		require.ErrorContains(t, err, text)
	}
	before := writes(f)
	refused(c.EnsureQueue(ctx, "q", client.QueueSpec{KeyOrder: true, TTL: time.Hour}), code.QueueExistsMismatch,
		"ordering cannot change")
	refused(c.EnsureQueue(ctx, "q", client.QueueSpec{TTL: -1}), code.InvalidArgument, "TTL: -1ns is below zero")
	refused(c.EnsureQueue(ctx, "q", client.QueueSpec{Witnesses: 1}), code.InvalidArgument, "needs Replicas")
	refused(c.EnsureQueue(ctx, "\xff", client.QueueSpec{}), code.InvalidArgument, "UTF-8")
	refused(c.EnsureGroup(ctx, "q", "g", client.GroupSpec{Jitter: 10}), code.InvalidArgument,
		"Jitter: 10: use 0.001 to 1")
	refused(c.EnsureGroup(ctx, "q", "g", client.GroupSpec{BackoffFactor: math.NaN()}), code.InvalidArgument,
		"BackoffFactor")
	refused(c.EnsureGroup(ctx, "nosuch", "g", client.GroupSpec{}), code.UnknownQueue, "nosuch")
	require.Equal(t, before, writes(f))

	clienttest.Answer(f, func(*tierqv1.ConfigureGroupRequest) (*tierqv1.ConfigureGroupResponse, error) {
		return nil, code.New(code.NotPermitted, "this needs the role admin")
	})
	refused(c.EnsureGroup(ctx, "q", "g", client.GroupSpec{MaxAttempts: 9}), code.NotPermitted,
		`change group "g" (max_attempts is 0, not 9): this needs the role admin`)
}

// Somebody else creates the group between the first look and the create, and a host of an older version accepts the
// create.
func TestEnsureComparesTheGroupThatACreateAnswers(t *testing.T) {
	theirs := &tierqv1.Group{Name: "g", Config: &tierqv1.GroupConfig{MaxAttempts: 2, UnlimitedAttempts: true}}
	var created atomic.Bool
	var changed atomic.Pointer[tierqv1.GroupConfig]
	mux := http.NewServeMux()
	stub(mux, tierqv1connect.QueueServiceLocateQueueProcedure,
		func(*tierqv1.LocateQueueRequest) *tierqv1.LocateQueueResponse {
			return &tierqv1.LocateQueueResponse{Partitions: []*tierqv1.Partition{{}}}
		})
	stub(mux, tierqv1connect.GroupServiceListGroupsProcedure,
		func(*tierqv1.ListGroupsRequest) *tierqv1.ListGroupsResponse {
			if !created.Load() {
				return &tierqv1.ListGroupsResponse{}
			}
			return &tierqv1.ListGroupsResponse{Groups: []*tierqv1.Group{theirs}}
		})
	stub(mux, tierqv1connect.GroupServiceCreateGroupProcedure,
		func(*tierqv1.CreateGroupRequest) *tierqv1.CreateGroupResponse {
			created.Store(true)
			return &tierqv1.CreateGroupResponse{Group: theirs}
		})
	stub(mux, tierqv1connect.AdminServiceConfigureGroupProcedure,
		func(r *tierqv1.ConfigureGroupRequest) *tierqv1.ConfigureGroupResponse {
			changed.Store(r.Config)
			return &tierqv1.ConfigureGroupResponse{Group: &tierqv1.Group{Name: "g", Config: r.Config}}
		})
	host := fleettest.NewServer(t, mux)
	host.Config.Protocols = new(http.Protocols)
	host.Config.Protocols.SetUnencryptedHTTP2(true)
	host.Start()

	c := open(t, quick(host.Listener.Addr().String()))
	require.NoError(t, c.EnsureGroup(within(t, clienttest.Patience), "q", "g", client.GroupSpec{MaxAttempts: 2}))
	require.True(t, proto.Equal(&tierqv1.GroupConfig{MaxAttempts: 2}, changed.Load()), "%v", changed.Load())
}

func stub[Req, Res any](mux *http.ServeMux, procedure string, answer func(*Req) *Res) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure,
		func(_ context.Context, r *connect.Request[Req]) (*connect.Response[Res], error) {
			return connect.NewResponse(answer(r.Msg)), nil
		}))
}

func TestEnsureNarrowsAFilterOnlyIfAsked(t *testing.T) {
	fleettest.Run(t, testEnsureNarrowsAFilterOnlyIfAsked)
}

func testEnsureNarrowsAFilterOnlyIfAsked(t *testing.T) {
	f := fleetWithQueue(t, 1)
	c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
	ensure := func(clause string, replace bool) []string {
		spec := client.GroupSpec{Filter: []string{clause}, ReplaceFilter: replace}
		require.NoError(t, c.EnsureGroup(ctx, "q", "g", spec))
		groups, err := c.ListGroups(ctx, "q")
		require.NoError(t, err)
		at := slices.IndexFunc(groups, func(g *tierqv1.Group) bool { return g.Name == "g" })
		return groups[at].Config.GetFilter().Lines()
	}
	require.Equal(t, []string{"kind=z"}, ensure("kind=z", false), "the first filter")
	require.Equal(t, []string{"kind=a"}, ensure("kind=a", true))
	require.Equal(t, []string{"kind=a|b"}, ensure("kind=a|b", false))
	require.Equal(t, []string{"kind=a|b|c"}, ensure("kind=b|c", false))
	before := writes(f)
	require.Equal(t, []string{"kind=a|b|c"}, ensure("kind=a", false), "an old worker starts")
	long := client.GroupSpec{Filter: []string{"kind=" + strings.Repeat("x", tierqv1.MaxFilterBytes-6)}}
	requireCode(t, c.EnsureGroup(ctx, "q", "g", long), code.GroupExistsMismatch, code.EffectNone)
	require.Equal(t, before, writes(f))
}
