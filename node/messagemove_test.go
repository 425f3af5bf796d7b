package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/movetask"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	moveCompleted = tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_COMPLETED
	moveCancelled = tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_CANCELLED
)

func (m mover) startMove(source string, spec *tierqv1.MessageMoveSpec) uint64 {
	m.Helper()
	out, err := route.Call(m.ctx, m.n.moveTasks.MessageMoveService().StartMessageMove,
		&tierqv1.StartMessageMoveRequest{Queue: source, Spec: spec})
	require.NoError(m, err)
	return out.GetMove().GetId()
}

// awaitMove returns the newest move out of a queue, once it has reached a state.
func (m mover) awaitMove(source string, reached func(*tierqv1.MessageMove) bool) *tierqv1.MessageMove {
	m.Helper()
	for ; ; ctxtime.Sleep(m.ctx, 10*time.Millisecond) {
		move := patiently(m, m.n.moveTasks.MessageMoveService().ListMessageMoves,
			&tierqv1.ListMessageMovesRequest{Queue: source}).GetMoves()[0]
		if reached(move) {
			return move
		}
		require.NoError(m, m.ctx.Err(), "%v", move)
	}
}

func (m mover) moveEnds(source string, state tierqv1.MessageMoveState) (moved int) {
	m.Helper()
	move := m.awaitMove(source, func(move *tierqv1.MessageMove) bool { return move.GetState() >= moveCompleted })
	require.Equal(m, state, move.GetState(), "%v", move)
	return int(move.GetMoved())
}

func waitsWith(c code.Code) func(*tierqv1.MessageMove) bool {
	return func(move *tierqv1.MessageMove) bool { return code.Code(move.GetProblem().GetCode()) == c }
}

func TestMessageMoveOutlivesTheCatalogsLeader(t *testing.T) {
	fleettest.Run(t, testMessageMoveOutlivesTheCatalogsLeader)
}

func testMessageMoveOutlivesTheCatalogsLeader(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 3}, 3*time.Minute)
	m := moverAt(t, f.ctx, f.nodes[0])
	source := m.ordered("old", 2)
	m.ordered("larger", 5)
	m.send("old", numbered(300, "")...)
	m.startMove("old", &tierqv1.MessageMoveSpec{ToQueue: "larger", RatePerSecond: 100})
	require.Less(t, m.awaitMove("old", func(move *tierqv1.MessageMove) bool { return move.Moved > 0 }).Moved, uint64(200))
	leader := 0
	f.eventually("a host leads the catalog", func() bool {
		leader = (leader + 1) % 3
		return f.nodes[leader].member.LeadsCatalog()
	})
	_ = f.nodes[leader].api.Close()
	f.stop(leader)

	m = moverAt(t, f.ctx, f.nodes[(leader+1)%3])
	require.Equal(t, 300, m.moveEnds("old", moveCompleted))
	m.requireMoved("larger", 300)
	m.requireLeft(source, 0)
}

// The driver dies when the target has stored a batch, and the source still has it.
func TestMessageMoveWhoseDriverDiesAfterACopy(t *testing.T) {
	fleettest.Run(t, testMessageMoveWhoseDriverDiesAfterACopy)
}

func testMessageMoveWhoseDriverDiesAfterACopy(t *testing.T) {
	d, ctx := devFleet(t)
	m := moverAt(t, ctx, d.Nodes[0])
	services := d.Nodes[0].public.Services()
	for _, meanwhile := range []string{"cancel", "growth", "unselected", "dead"} {
		source, to := m.plain(meanwhile), meanwhile+"-to"
		m.plain(to)
		m.send(source.Name, numbered(30, "")...)
		act := func(act tierqv1.Act, states ...tierqv1.MessageState) {
			patiently(m, services.Messages.ActOnMessages, &tierqv1.ActOnMessagesRequest{
				Queue: source.Name, Act: act, Query: &tierqv1.MessageQuery{States: states},
			})
		}
		spec := &tierqv1.MessageMoveSpec{ToQueue: to}
		switch meanwhile {
		case "dead":
			act(tierqv1.Act_ACT_BURY)
			spec.ToGroup, spec.KeepDead = api.DefaultGroup, true
		case "unselected":
			act(tierqv1.Act_ACT_BURY)
			spec.Query = &tierqv1.MessageQuery{States: []tierqv1.MessageState{tierqv1.MessageState_MESSAGE_STATE_DEAD}}
		}
		died, die := context.WithCancel(ctx)
		replaceDrivers(t, ctx, d, func(o *movetask.Options) {
			carry := o.Carry
			o.Services = services
			o.Carry = func(ctx context.Context, shard uint64, c queue.Command) (queue.Result, error) {
				if died.Err() == nil {
					if _, err := carry(ctx, shard, c); err == nil {
						die()
					}
				}
				return queue.Result{}, code.Maybe(code.Unavailable, nil, "the driver has died")
			}
		})
		id := m.startMove(source.Name, spec)
		<-died.Done()

		end := moveCompleted
		switch meanwhile {
		case "cancel":
			end = moveCancelled
			patiently(m, m.n.moveTasks.MessageMoveService().CancelMessageMove,
				&tierqv1.CancelMessageMoveRequest{Queue: source.Name, Id: id})
		case "growth":
			patiently(m, m.admin.GrowQueue, &tierqv1.GrowQueueRequest{Queue: to, Partitions: 4})
			require.Eventually(t, func() bool {
				q, _ := m.n.member.Queue(ctx, to)
				return len(q.Shards) == 4
			}, time.Minute, 10*time.Millisecond)
		case "unselected":
			act(tierqv1.Act_ACT_RETRY, tierqv1.MessageState_MESSAGE_STATE_DEAD)
		}
		replaceDrivers(t, ctx, d, func(o *movetask.Options) { o.Services = services })
		require.Equal(t, 30, m.moveEnds(source.Name, end), meanwhile)
		m.requireMoved(to, 30)
		require.Empty(t, m.stored(source.Name), meanwhile)
		g := patiently(m, m.groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: to}).GetGroups()[0]
		require.Equal(t, spec.KeepDead, g.GetDead() == 30, meanwhile)
	}
}

func TestMessageMoves(t *testing.T) { fleettest.Run(t, testMessageMoves) }

func testMessageMoves(t *testing.T) {
	d, ctx := devFleet(t)
	for i, test := range []func(mover){testMoveBesideConsumers, testMoveDuringABackup, testMoveUnderAQuota} {
		test(moverAt(t, ctx, d.Nodes[i%2]))
	}
}

// Consumers and the move both work at the head of the queue, and each message goes to exactly one of them.
func testMoveBesideConsumers(m mover) {
	const total = 900
	source := m.plain("busy")
	m.plain("busy-to")
	messages := numbered(total, "")
	for _, one := range messages {
		one.Key = one.Body // The move would wait for a key that always has a message in flight.
	}
	m.send("busy", messages...)
	var mu sync.Mutex
	times, acked := map[string]int{}, 0
	ctx, stop := context.WithCancel(m.ctx)
	var consumers sync.WaitGroup
	errs := make([]error, 4)
	for i := range errs {
		consumers.Go(func() {
			for ctx.Err() == nil && errs[i] == nil {
				out, err := route.Call(m.ctx, m.groups.Receive,
					&tierqv1.ReceiveRequest{Queue: "busy", MaxMessages: 1, WaitMs: new(uint32(200)), Forward: true})
				for _, one := range out.GetMessages() {
					ctxtime.Sleep(m.ctx, time.Duration(1+i)*3*time.Millisecond)
					_, err = route.Call(m.ctx, m.groups.Ack,
						&tierqv1.AckRequest{Queue: "busy", Receipts: []string{one.Receipt}, Forward: true})
					mu.Lock()
					times[string(one.Body)]++
					acked++
					mu.Unlock()
				}
				errs[i] = err
			}
		})
	}
	m.startMove("busy", &tierqv1.MessageMoveSpec{ToQueue: "busy-to", RatePerSecond: 300})
	moved := m.moveEnds("busy", moveCompleted)
	stop()
	consumers.Wait()
	require.NoError(m, errors.Join(errs...))
	for _, one := range m.stored("busy-to") {
		times[string(one.Body)]++
	}
	for i := range total {
		require.Equal(m, 1, times[fmt.Sprint(i)], "message %d", i)
	}
	require.Equal(m, total, moved+acked)
	require.Positive(m, min(moved, acked), "%d moved, %d acked", moved, acked)
	m.requireLeft(source, 0)
}

func testMoveDuringABackup(m mover) {
	source := m.plain("saved")
	m.plain("saved-to")
	m.send("saved", numbered(10, "")...)
	_, err := m.n.member.HoldLetters(m.ctx, &tierqv1.HoldLettersRequest{Id: 7, HeldQueues: []string{"saved"}})
	require.NoError(m, err)
	m.startMove("saved", &tierqv1.MessageMoveSpec{ToQueue: "saved-to"})
	require.Contains(m, m.awaitMove("saved", waitsWith(code.Backpressure)).Problem.Text, "a backup is running")
	m.requireLeft(source, 10)
	_, err = m.n.member.HoldLetters(m.ctx, &tierqv1.HoldLettersRequest{Id: 7, End: true})
	require.NoError(m, err)
	require.Equal(m, 10, m.moveEnds("saved", moveCompleted))
	m.requireMoved("saved-to", 10)
}

func testMoveUnderAQuota(m mover) {
	source := m.plain("charged")
	m.plain("charged-to")
	m.send("charged", numbered(100, "")...)
	tenant, _ := m.n.member.FreshView(m.ctx).Tenant(source.Tenant)
	tenant.PublishRate = 20
	_, err := m.n.member.ChangeAndSee(m.ctx, &catalog.PutTenant{Tenant: tenant})
	require.NoError(m, err)
	began := time.Now()
	m.startMove("charged", &tierqv1.MessageMoveSpec{ToQueue: "charged-to"})
	require.Equal(m, 100, m.moveEnds("charged", moveCompleted))
	require.Greater(m, time.Since(began), 3*time.Second)
	m.requireMoved("charged-to", 100)
}
