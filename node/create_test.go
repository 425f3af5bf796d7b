package node

import (
	"context"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// A program says at each start what it needs, whatever operators and other instances do.
func TestProgramsDeclare(t *testing.T) { fleettest.Run(t, testProgramsDeclare) }

func testProgramsDeclare(t *testing.T) {
	d, ctx := devFleet(t)
	ctx = inTenant(t, ctx, d.Nodes)
	for _, test := range []struct {
		name string
		run  func(*partitionFleet)
	}{
		{"create after an operator", testCreateAfterAnOperator},
		{"a group in some partitions", testCreateCompletesAGroup},
		{"ensure from many instances", testEnsureFromManyInstances},
		{"ensure at the quotas", testEnsureAtTheQuotas},
		{"due times", testDueTimes},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := &partitionFleet{T: t, d: d, ctx: ctx}
			f.c = f.client(client.Options{})
			test.run(f)
		})
	}
}

// onlyGroup returns the one group of a queue, which is in n partitions and has the same policy in all.
func (f *partitionFleet) onlyGroup(queue string, n int) *pb.Group {
	f.Helper()
	groups, err := f.c.ListGroups(f.ctx, queue)
	require.NoError(f, err)
	require.Len(f, groups, 1)
	require.Len(f, groups[0].Partitions, n)
	for _, g := range groups[0].Partitions {
		require.True(f, proto.Equal(groups[0].Config, g.Config), "partition %d: %v", g.Partition, g.Config)
	}
	return groups[0]
}

func testCreateAfterAnOperator(f *partitionFleet) {
	const name = "operated"
	createQueue := func(r *pb.CreateQueueRequest) error {
		r.Name = name
		res, err := f.c.CreateQueue(f.ctx, r)
		require.False(f, res.GetCreated())
		return err
	}
	createGroup := func(c *pb.GroupConfig, home uint64) (*pb.Group, error) {
		return f.c.CreateGroup(f.ctx, &pb.CreateGroupRequest{
			Queue: name, Name: "g", Config: c, Start: &pb.Start{At: "address", Address: 1}, HomeHost: home,
		})
	}
	q := f.queue(name, 1, &pb.QueueOptions{MaxMessages: 9})
	g, err := createGroup(&pb.GroupConfig{MaxAttempts: 3, Paused: true}, 1)
	require.NoError(f, err)

	q.Options.TtlMs, q.Options.Durability, q.Options.Paused = 60_000, pb.Durability_DURABILITY_STRICT, true
	_, err = f.c.ConfigureQueue(f.ctx, name, q.Options)
	require.NoError(f, err)
	g.Config.LeaseMs, g.Config.Paused = 5000, false
	_, err = f.c.ConfigureGroup(f.ctx, name, "g", g.Config, g.ConfigVersion)
	require.NoError(f, err)
	_, err = f.c.ResetGroup(f.ctx, name, "g", &pb.Start{At: "latest"})
	require.NoError(f, err)
	_, err = f.c.MoveGroup(f.ctx, name, "g", 2)
	require.NoError(f, err)
	_, err = f.c.GrowQueue(f.ctx, name, 3)
	require.NoError(f, err)
	require.NoError(f, createQueue(&pb.CreateQueueRequest{Partitions: 3}), "while it grows")
	f.grown(name, 3)

	require.NoError(f, createQueue(&pb.CreateQueueRequest{
		Partitions: 1, Replicas: 2, Witnesses: 1, Options: &pb.QueueOptions{MaxMessages: 9},
	}))
	for _, home := range []uint64{1, 99} { // The fleet has no host 99, as after a removal.
		_, err = createGroup(&pb.GroupConfig{MaxAttempts: 3, Paused: true}, home)
		require.NoError(f, err)
	}
	require.True(f, proto.Equal(g.Config, f.onlyGroup(name, 3).Config))

	err = createQueue(&pb.CreateQueueRequest{Partitions: 4, Options: &pb.QueueOptions{TtlMs: 1, MaxMessages: 9}})
	f.refused(err, code.QueueExistsMismatch)
	require.ErrorContains(f, err, "(ttl_ms is 60000, not 1; partitions is 3, not 4)")
	require.ErrorContains(f, createQueue(&pb.CreateQueueRequest{Replicas: 3}), "replicas is 2 with 1 witness, not 3")
	f.refused(createQueue(&pb.CreateQueueRequest{Replicas: 1}), code.InvalidArgument)
	_, err = createGroup(&pb.GroupConfig{MaxAttempts: 5, LeaseMs: 5000}, 0)
	f.refused(err, code.GroupExistsMismatch)
	require.ErrorContains(f, err,
		"(max_attempts is 3, not 5): change the group with `tierq group configure operated g --max-attempts 5")
	_, err = f.c.CreateGroup(f.ctx, &pb.CreateGroupRequest{
		Queue: name, Name: "new", Start: &pb.Start{At: "address", Address: 1},
	})
	f.refused(err, code.InvalidArgument)
}

func testCreateCompletesAGroup(f *partitionFleet) {
	for _, name := range []string{"created", "ensured"} {
		f.queue(name, 3, nil)
		for p, c := range []*pb.GroupConfig{{MaxAttempts: 3, LeaseMs: 5000}, {MaxAttempts: 7}} {
			_, err := f.c.CreateGroup(f.ctx, &pb.CreateGroupRequest{
				Queue: name, Name: "g", Config: c, Partition: new(uint32(p)),
			})
			require.NoError(f, err)
		}
	}
	create := &pb.CreateGroupRequest{Queue: "created", Name: "g", Config: &pb.GroupConfig{MaxAttempts: 3}}
	_, err := f.c.CreateGroup(f.ctx, create)
	require.NoError(f, err)
	require.EqualValues(f, 5000, f.onlyGroup("created", 3).Config.LeaseMs)

	require.NoError(f, f.c.EnsureGroup(f.ctx, "ensured", "g", client.GroupSpec{MaxAttempts: 4}))
	c := f.onlyGroup("ensured", 3).Config
	require.Equal(f, [2]uint64{4, 5000}, [2]uint64{uint64(c.MaxAttempts), c.LeaseMs})

	admin := tierqv1connect.NewAdminServiceClient(f.rawHTTP2("Tierq-Tenant", testTenant))
	_, err = admin.PauseGroup(f.ctx, connect.NewRequest(&pb.PauseGroupRequest{
		Queue: "created", Name: "g", Partition: new(uint32(2)),
	}))
	require.NoError(f, err)
	g, err := f.c.CreateGroup(f.ctx, create)
	require.NoError(f, err)
	require.True(f, g.Partitions[2].Config.Paused, "a start of the program does not end an operator's pause")
}

func testEnsureFromManyInstances(f *partitionFleet) {
	const name = "deployed"
	startAll := func(q client.QueueSpec, g func(instance uint32) client.GroupSpec) {
		var instances sync.WaitGroup
		for i := range uint32(6) {
			c := f.client(client.Options{})
			instances.Go(func() {
				assert.NoError(f, c.EnsureQueue(f.ctx, name, q))
				assert.NoError(f, c.EnsureGroup(f.ctx, name, "g", g(i)))
			})
		}
		instances.Wait()
	}
	startAll(client.QueueSpec{Partitions: 2}, func(uint32) client.GroupSpec { return client.GroupSpec{MaxAttempts: 3} })
	require.EqualValues(f, 1, f.onlyGroup(name, 2).ConfigVersion)

	second := client.QueueSpec{Partitions: 3, TTL: time.Hour}
	slower := func(uint32) client.GroupSpec { return client.GroupSpec{Backoff: time.Minute} }
	startAll(second, slower)
	f.grown(name, 3)
	before, err := f.c.DescribeQueue(f.ctx, name)
	require.NoError(f, err)
	startAll(second, slower)
	after, err := f.c.DescribeQueue(f.ctx, name)
	require.NoError(f, err)
	require.EqualValues(f, 3_600_000, after.Options.TtlMs)
	require.Equal(f, before.Options.Version, after.Options.Version)
	g := f.onlyGroup(name, 3)
	require.Equal(f, [3]uint64{2, 3, 60_000},
		[3]uint64{g.ConfigVersion, uint64(g.Config.MaxAttempts), g.Config.BackoffCapMs})

	// Instances that disagree leave the same policy in all partitions.
	startAll(second, func(i uint32) client.GroupSpec { return client.GroupSpec{MaxAttempts: 10 + i} })
	require.GreaterOrEqual(f, f.onlyGroup(name, 3).Config.MaxAttempts, uint32(10))
}

func testEnsureAtTheQuotas(f *partitionFleet) {
	tenant := api.TenantInfo{Name: "small", MaxQueues: 1, Groups: api.Quota{Max: 1, HasMax: true}}
	require.NoError(f, f.d.Nodes[0].PutTenant(f.ctx, tenant))
	c := f.client(client.Options{Tenant: "small"})
	fleettest.Await(f, func() bool {
		return c.EnsureQueue(f.ctx, "operated", client.QueueSpec{}) == nil // Another tenant has this name too.
	})
	for _, n := range []uint32{3, 4} {
		require.NoError(f, c.EnsureQueue(f.ctx, "operated", client.QueueSpec{MaxBodyBytes: n}))
		require.NoError(f, c.EnsureGroup(f.ctx, "operated", "g", client.GroupSpec{MaxAttempts: n}))
	}
	_, err := c.CreateQueue(f.ctx, &pb.CreateQueueRequest{Name: "operated"})
	require.NoError(f, err)
	g, err := c.CreateGroup(f.ctx, &pb.CreateGroupRequest{Queue: "operated", Name: "g"})
	require.NoError(f, err)
	require.EqualValues(f, 4, g.Config.MaxAttempts)
	require.ErrorContains(f, c.EnsureQueue(f.ctx, "second", client.QueueSpec{}), "quota")
	require.ErrorContains(f, c.EnsureGroup(f.ctx, "operated", "second", client.GroupSpec{}), "quota")
}

func testDueTimes(f *partitionFleet) {
	const name = "scheduled"
	f.queue(name, 1, &pb.QueueOptions{Mode: pb.QueueMode_QUEUE_MODE_LOG, RetainMs: 10 * 24 * 3_600_000})
	tomorrow := time.Now().Add(24 * time.Hour).Truncate(time.Second)
	for _, n := range f.d.Nodes[:2] { // One host leads, and the other forwards. The second publish is a repeat.
		hc, _ := f.rawHTTP2("Tierq-Tenant", testTenant)
		res, err := tierqv1connect.NewQueueServiceClient(hc, "http://"+n.APIAddr().String()).Publish(f.ctx,
			connect.NewRequest(&pb.PublishRequest{Queue: name, ProducerId: 7, Messages: []*pb.OutMessage{
				{Seq: 1, DueUnixMs: uint64(tomorrow.UnixMilli()), TtlMs: 1000},
			}}))
		require.NoError(f, err)
		require.EqualValues(f, 1, res.Msg.Results[0].Address)
	}
	_, err := f.c.Publish(f.ctx, name, client.Message{Due: tomorrow},
		client.Message{Due: time.Unix(1, 0), TTL: time.Hour}, client.Message{Delay: -time.Hour})
	require.NoError(f, err)

	ctx, stop := context.WithCancel(f.ctx)
	var got []uint64
	var soon time.Time
	_ = f.c.Consume(ctx, name, "", func(_ context.Context, d *client.Delivery) error {
		if d.Address == 4 { // If 5 were due before the consumer began, 5 would come first.
			soon = time.Now().Add(300 * time.Millisecond)
			_, err := f.c.Publish(f.ctx, name, client.Message{Due: soon})
			assert.NoError(f, err)
		}
		assert.False(f, d.Address == 5 && time.Now().Before(soon.Add(-2*time.Millisecond)), "delivered early")
		if got = append(got, d.Address); len(got) == 3 {
			stop()
		}
		return nil
	}, client.ConsumeOptions{})
	stop()
	require.Equal(f, []uint64{3, 4, 5}, got)
	page, err := f.c.Browse(f.ctx, &pb.BrowseRequest{Queue: name})
	require.NoError(f, err)
	due := uint64(tomorrow.UnixMilli())
	first, second := page.Messages[0], page.Messages[1]
	require.Equal(f, [3]uint64{due, due + 1000, due},
		[3]uint64{first.VisibleUnixMs, first.ExpiresUnixMs, second.VisibleUnixMs})

	const day = 24 * time.Hour
	for text, m := range map[string]client.Message{
		"delay_ms: 5356800000 (62 days), and this queue allows 2592000000 ms (30 days): make the message due " +
			"earlier, or raise the limit with `tierq queue configure " + name + " --max-delay 63d": {Delay: 62 * day},
		"due_unix_ms: 2999-01-01T00:00:00.000Z is ":     {Due: time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC)},
		"retains messages for 864000000 ms (10 days): ": {Due: time.Now().Add(11 * day)},
	} {
		_, err := f.c.Publish(f.ctx, name, m)
		f.refused(err, code.DelayTooLong)
		require.ErrorContains(f, err, text)
	}
}
