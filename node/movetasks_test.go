package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/movetask"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// mover calls one host of a fleet in which tasks run.
type mover struct {
	*testing.T
	ctx    context.Context
	n      *Node
	queues tierqv1connect.QueueServiceClient
	groups tierqv1connect.GroupServiceClient
	admin  tierqv1connect.AdminServiceClient
}

func moverAt(t *testing.T, ctx context.Context, n *Node) mover {
	url := "http://" + n.APIAddr().String()
	tenant := connect.WithInterceptors(connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if name := api.TenantOf(ctx); name != "" {
				req.Header().Set("Tierq-Tenant", name)
			}
			return next(ctx, req)
		}
	}))
	return mover{t, ctx, n, tierqv1connect.NewQueueServiceClient(http.DefaultClient, url, tenant),
		tierqv1connect.NewGroupServiceClient(http.DefaultClient, url, tenant),
		tierqv1connect.NewAdminServiceClient(http.DefaultClient, url, tenant)}
}

// patiently repeats a call that may be repeated until the fleet answers it. Each attempt has a deadline of its own,
// because a proposal that meets a change of leaders is never answered.
func patiently[Req, Resp any](m mover, call route.Handler[Req, Resp], request *Req) *Resp {
	m.Helper()
	for {
		attempt, cancel := context.WithTimeout(m.ctx, 20*time.Second)
		out, err := route.Call(attempt, call, request)
		if cancel(); err == nil {
			return out
		}
		require.NoError(m, m.ctx.Err(), "%T: %v", request, err)
		ctxtime.Sleep(m.ctx, 20*time.Millisecond)
	}
}

// create makes a queue whose default group hands out several messages of a key, if the queue has key order.
func (m mover) create(request *tierqv1.CreateQueueRequest) catalog.Queue {
	patiently(m, m.queues.CreateQueue, request)
	patiently(m, m.groups.CreateGroup, &tierqv1.CreateGroupRequest{
		Queue: request.Name, Name: api.DefaultGroup,
		Config: &tierqv1.GroupConfig{KeyBatches: request.GetOptions().GetOrdering() == tierqv1.Ordering_ORDERING_KEY},
	})
	q, err := m.n.member.Queue(m.ctx, request.Name)
	require.NoError(m, err)
	return q
}

func (m mover) plain(name string) catalog.Queue {
	return m.create(&tierqv1.CreateQueueRequest{Name: name})
}

func (m mover) ordered(name string, partitions uint32) catalog.Queue {
	return m.create(&tierqv1.CreateQueueRequest{
		Name: name, Partitions: partitions, Options: &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY},
	})
}

func (m mover) send(name string, messages ...*tierqv1.OutMessage) {
	for _, one := range messages {
		one.DedupId = one.Body
	}
	for refused := true; refused; {
		refused = false
		request := &tierqv1.PublishRequest{Queue: name, Messages: messages}
		for _, result := range patiently(m, m.queues.Publish, request).GetResults() {
			refused = refused || result.GetCode() != 0
		}
	}
}

// numbered makes the bodies 0, 1, … under three keys, as dead letters of the queue from.
func numbered(count int, from string) (messages []*tierqv1.OutMessage) {
	for i := range count {
		messages = append(messages, &tierqv1.OutMessage{
			Body: fmt.Append(nil, i), Key: fmt.Append(nil, "key", i%3),
			Headers: []*tierqv1.Header{{Name: outbox.HeaderQueue, Value: []byte(from)}},
		})
	}
	return messages
}

func (m mover) stored(name string) []*tierqv1.BrowsedMessage {
	patiently(m, m.groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: name}) // a barrier
	return patiently(m, m.admin.Browse, &tierqv1.BrowseRequest{Queue: name, Limit: 1000}).GetMessages()
}

// requireMoved checks that a queue has each of numbered's messages once, and those of a key in order.
func (m mover) requireMoved(name string, count int) {
	m.Helper()
	want, got := map[string][]string{}, map[string][]string{}
	for _, one := range numbered(count, "") {
		want[string(one.Key)] = append(want[string(one.Key)], string(one.Body))
	}
	for _, one := range m.stored(name) {
		got[string(one.Key)] = append(got[string(one.Key)], string(one.Body))
	}
	require.Equal(m, want, got)
}

// requireLeft checks how many messages the default group has not finished, and that none has lost an attempt.
func (m mover) requireLeft(q catalog.Queue, count int) {
	m.Helper()
	g := patiently(m, m.groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: q.Name}).GetGroups()[0]
	require.EqualValues(m, count, g.GetUnfinished())
	require.Zero(m, g.GetRetriesTotal())
}

func (m mover) start(source catalog.Queue, destination string, rate uint32) movetask.Task {
	task, err := m.n.moveTasks.Start(m.ctx, source, destination, rate)
	require.NoError(m, err)
	return task
}

func (m mover) await(source catalog.Queue, reached func(movetask.Task) bool) movetask.Task {
	m.Helper()
	for ; ; ctxtime.Sleep(m.ctx, 10*time.Millisecond) {
		tasks, err := m.n.moveTasks.List(m.ctx, source)
		if err == nil && reached(tasks[0]) {
			return tasks[0]
		}
		require.NoError(m, m.ctx.Err(), "%+v: %v", tasks, err)
	}
}

func (m mover) ends(source catalog.Queue, status movetask.Status, failure string) movetask.Task {
	m.Helper()
	task := m.await(source, func(t movetask.Task) bool {
		return t.Status != movetask.Running && t.Status != movetask.Cancelling
	})
	require.Equal(m, status, task.Status, "%+v", task)
	require.Equal(m, failure, task.Failure)
	return task
}

func TestMoveTasks(t *testing.T) { fleettest.Run(t, testMoveTasks) }

func testMoveTasks(t *testing.T) {
	d, ctx := devFleet(t)
	for name, test := range map[string]func(mover){
		"own source": testMoveToOwnSource, "newer messages": testMoveLeavesNewerMessages, "cancel": testMoveCancel,
		"failures": testMoveFailures, "full destination": testMoveToFullDestination,
	} {
		t.Run(name, func(t *testing.T) {
			test(moverAt(t, ctx, d.Nodes[len(name)%2]))
		})
	}
}

func testMoveToOwnSource(m mover) {
	source := m.ordered("dead", 2)
	m.ordered("a", 3)
	m.create(&tierqv1.CreateQueueRequest{Name: "b", Labels: map[string]string{"sqs.DelaySeconds": "900"}})
	own := &tierqv1.Header{Name: "own", Value: []byte("kept")}
	m.send("dead", append(numbered(60, "a"), &tierqv1.OutMessage{Body: []byte("to b"), Headers: []*tierqv1.Header{
		{Name: "tierq-first-id", Value: []byte("1")}, own, {Name: outbox.HeaderQueue, Value: []byte("b")},
	}})...)
	started := m.start(source, "", 0)
	started.Status, started.Moved, started.ToMove = movetask.Completed, 61, 61
	require.Equal(m, started, m.ends(source, movetask.Completed, ""))
	m.requireMoved("a", 60)
	m.requireLeft(source, 0)
	b := m.stored("b")
	require.Len(m, b, 1)
	require.Len(m, b[0].GetHeaders(), 1)
	require.True(m, proto.Equal(own, b[0].GetHeaders()[0]))
	require.EqualValues(m, 1,
		patiently(m, m.queues.DescribeQueue, &tierqv1.DescribeQueueRequest{Name: "b"}).Queue.Delayed)
}

// The source is its own destination, as if each message failed again at once.
func testMoveLeavesNewerMessages(m mover) {
	source := m.plain("loop")
	m.send("loop", numbered(100, "")...)
	held := patiently(m, m.groups.Receive, &tierqv1.ReceiveRequest{Queue: "loop", Forward: true,
		WaitMs: proto.Uint32(15_000), LeaseMs: proto.Uint64(3_600_000)}).GetMessages()[0]
	m.start(source, "loop", 0)
	waiting := m.await(source, func(t movetask.Task) bool { return t.Moved >= 99 })
	require.Equal(m, movetask.Running, waiting.Status, "a consumer still has one of the messages")
	patiently(m, m.groups.Release,
		&tierqv1.ReleaseRequest{Queue: "loop", Receipts: []string{held.Receipt}, Forward: true})
	require.EqualValues(m, 100, m.ends(source, movetask.Completed, "").Moved)
	m.requireLeft(source, 100)
}

func testMoveCancel(m mover) {
	source := m.plain("slow")
	m.plain("slow-to")
	m.send("slow", numbered(900, "")...)
	id := m.start(source, "slow-to", 2).ID
	_, err := m.n.moveTasks.Start(m.ctx, source, "", 0)
	require.ErrorIs(m, err, movetask.ErrRunning)
	_, err = m.n.moveTasks.Cancel(m.ctx, source, id+1)
	require.ErrorIs(m, err, movetask.ErrUnknownTask)

	m.await(source, func(t movetask.Task) bool { return t.Moved > 0 })
	task, err := m.n.moveTasks.Cancel(m.ctx, source, id)
	require.NoError(m, err)
	require.Equal(m, movetask.Cancelling, task.Status)
	moved := int(m.ends(source, movetask.Cancelled, "").Moved)
	m.requireMoved("slow-to", moved)
	m.requireLeft(source, 900-moved)
	_, err = m.n.moveTasks.Cancel(m.ctx, source, id)
	require.ErrorIs(m, err, movetask.ErrUnknownTask)
}

func testMoveFailures(m mover) {
	source := m.plain("mixed")
	m.create(&tierqv1.CreateQueueRequest{Name: "small", Options: &tierqv1.QueueOptions{MaxBodyBytes: 1024}})
	m.send("mixed", append(numbered(5, "small"), &tierqv1.OutMessage{Body: []byte("no source")})...)
	patiently(m, m.queues.Publish, &tierqv1.PublishRequest{Queue: "mixed",
		Messages: []*tierqv1.OutMessage{{Body: make([]byte, 1025), DedupId: []byte("large")}}})

	m.start(source, "missing", 0)
	require.Zero(m, m.ends(source, movetask.Failed, movetask.FailureNoDestination).Moved)
	m.start(source, "", 0)
	require.EqualValues(m, 5, m.ends(source, movetask.Failed, movetask.FailureNoSource).Moved)
	m.requireMoved("small", 5)
	m.start(source, "small", 0)
	require.EqualValues(m, 1, m.ends(source, movetask.Failed, "TOO_LARGE").Moved)
	m.requireLeft(source, 1)
}

func testMoveToFullDestination(m mover) {
	source := m.ordered("waits", 1)
	options := &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY, MaxMessages: 3}
	m.create(&tierqv1.CreateQueueRequest{Name: "full", Options: options})
	m.send("waits", numbered(20, "")...)
	m.start(source, "full", 0)
	m.await(source, func(t movetask.Task) bool { return t.Moved == 3 })
	options.MaxMessages, options.Version = 100, 1
	patiently(m, m.admin.ConfigureQueue, &tierqv1.ConfigureQueueRequest{Queue: "full", Options: options})
	m.ends(source, movetask.Completed, "")
	m.requireMoved("full", 20)
	m.requireLeft(source, 0)
}

// dyingGroups are a driver's calls up to its first ack of messages. From then on nothing reaches the fleet.
type dyingGroups struct {
	tierqv1connect.GroupServiceHandler
	died  context.Context
	die   func()
	lease uint64
}

func (g dyingGroups) Receive(ctx context.Context,
	req *connect.Request[tierqv1.ReceiveRequest]) (*connect.Response[tierqv1.ReceiveResponse], error) {
	if g.died.Err() != nil {
		return nil, g.died.Err()
	}
	req.Msg.LeaseMs = &g.lease
	return g.GroupServiceHandler.Receive(ctx, req)
}

func (g dyingGroups) Ack(context.Context,
	*connect.Request[tierqv1.AckRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	g.die()
	return nil, errors.New("the driver has died")
}

func (g dyingGroups) Release(ctx context.Context,
	req *connect.Request[tierqv1.ReleaseRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	if g.died.Err() != nil {
		return nil, g.died.Err()
	}
	return g.GroupServiceHandler.Release(ctx, req)
}

// replaceDrivers gives each full host another driver, whose options adjust may change.
func replaceDrivers(t *testing.T, ctx context.Context, d *Dev, adjust func(*movetask.Options)) {
	var closing sync.WaitGroup
	for _, n := range d.Nodes[:2] {
		closing.Go(n.moveTasks.Close)
	}
	closing.Wait()
	for _, n := range d.Nodes[:2] {
		m := moverAt(t, ctx, n)
		o := movetask.Options{
			Member: n.member, Catalog: n.raft, Services: api.Services{Queues: m.queues, Groups: m.groups},
			Now: n.raft.Clock().Wall, OnFailure: func(context.Context, string, error) {},
			Carry: n.carry, Admit: n.quotas.Admit,
		}
		adjust(&o)
		n.moveTasks = movetask.Open(o)
	}
}

func TestMoveTaskWhoseDriverDiesBeforeItsAck(t *testing.T) {
	fleettest.Run(t, testMoveTaskWhoseDriverDiesBeforeItsAck)
}

func testMoveTaskWhoseDriverDiesBeforeItsAck(t *testing.T) {
	d, ctx := devFleet(t)
	m := moverAt(t, ctx, d.Nodes[0])
	var sources []catalog.Queue
	for _, name := range []string{"goes-on", "cancelled"} {
		sources = append(sources, m.ordered(name, 1))
		m.ordered(name+"-to", 1)
	}
	m.send("goes-on", numbered(200, "")...)
	m.send("cancelled", numbered(30, "")...)
	var id uint64
	for i, rate := range []uint32{0, 1} {
		died, die := context.WithCancel(ctx)
		replaceDrivers(t, ctx, d, func(o *movetask.Options) {
			o.Services.Groups = dyingGroups{o.Services.Groups, died, die, 3000}
		})
		id = m.start(sources[i], sources[i].Name+"-to", rate).ID
		<-died.Done()
		require.NotEmpty(t, m.stored(sources[i].Name+"-to"))
		if i == 0 {
			replaceDrivers(t, ctx, d, func(*movetask.Options) {})
			require.EqualValues(t, 200, m.ends(sources[0], movetask.Completed, "").Moved)
			m.requireMoved("goes-on-to", 200)
			m.requireLeft(sources[0], 0)
		}
	}

	// The message that was published leaves the source before the cancel ends.
	_, err := m.n.moveTasks.Cancel(ctx, sources[1], id)
	require.NoError(t, err)
	replaceDrivers(t, ctx, d, func(*movetask.Options) {})
	require.EqualValues(t, 1, m.ends(sources[1], movetask.Cancelled, "").Moved)
	m.requireMoved("cancelled-to", 1)
	m.requireLeft(sources[1], 29)
}

func TestMoveTaskEndsAfter36Hours(t *testing.T) { fleettest.Run(t, testMoveTaskEndsAfter36Hours) }

func testMoveTaskEndsAfter36Hours(t *testing.T) {
	d, ctx := devFleet(t)
	var now atomic.Uint64
	replaceDrivers(t, ctx, d, func(o *movetask.Options) {
		o.Now = func() (queue.Stamp, error) { return queue.Stamp(now.Load()), nil }
	})
	m := moverAt(t, ctx, d.Nodes[0])
	source := m.plain("q")
	m.send("q", &tierqv1.OutMessage{Body: []byte("not due yet"), DelayMs: 3_600_000})
	require.EqualValues(t, 1, m.start(source, "q", 0).ToMove)
	now.Store(36*3_600_000 + 1)
	m.ends(source, movetask.Failed, movetask.FailureTimeLimit)
}

func TestMoveTaskOutlivesTheCatalogsLeader(t *testing.T) {
	fleettest.Run(t, testMoveTaskOutlivesTheCatalogsLeader)
}

func testMoveTaskOutlivesTheCatalogsLeader(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 3}, 3*time.Minute)
	m := moverAt(t, f.ctx, f.nodes[0])
	source := m.ordered("dead", 2)
	m.ordered("to", 2)
	m.send("dead", numbered(300, "to")...)
	m.start(source, "", 100)
	m.await(source, func(t movetask.Task) bool { return t.Moved > 0 })
	leader := 0
	f.eventually("a host leads the catalog", func() bool {
		leader = (leader + 1) % 3
		return f.nodes[leader].member.LeadsCatalog()
	})
	_ = f.nodes[leader].api.Close()
	f.stop(leader)

	m = moverAt(t, f.ctx, f.nodes[(leader+1)%3])
	require.EqualValues(t, 300, m.ends(source, movetask.Completed, "").Moved)
	m.requireMoved("to", 300)
}
