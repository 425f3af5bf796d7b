package node

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/testseed"
)

var lateChanges = flag.Int("late-changes", 100, "how many changes of each kind TestLateChangesBind makes")

// A home on a follower that lags must follow a command from the command's answer on, even if that home is cut off.
func TestAConfirmedCommandBindsALaggingHome(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 5*time.Minute)
		commands := map[string]func(n *Node, group string) error{
			"pause": func(n *Node, group string) error {
				_, err := n.PauseGroup(f.ctx, "q", nil, group, true)
				return err
			},
			"pause-queue": func(n *Node, _ string) error { _, err := n.PauseQueue(f.ctx, "q", true); return err },
			"purge": func(n *Node, _ string) error {
				_, err := n.PurgeQueue(f.ctx, api.PurgeQueue{Queue: "q", All: true})
				return err
			},
			"reset": func(n *Node, group string) error {
				_, err := n.ResetGroup(f.ctx, "q", nil, group, queue.Start{Kind: queue.StartLatest})
				return err
			},
			"delete": func(n *Node, group string) error { return n.DeleteGroup(f.ctx, "q", nil, group, 0) },
		}
		c := f.clientOf(testTenant)
		for name, command := range commands {
			troubles := []faultnet.Rule{{Delay: 300 * time.Millisecond, Only: faultnet.Entries}, {Cut: true}}
			for i, trouble := range troubles {
				f.awaitHealthy()
				leader, home, group := f.awaitLeader(nil), f.follower(), fmt.Sprint(name, i)
				_, err := c.ResumeQueue(f.ctx, "q")
				require.NoError(t, err)
				_, err = home.CreateGroup(f.ctx, api.CreateGroup{Queue: "q", Name: group, HomeHost: home.id})
				require.NoError(t, err)
				_, err = c.Publish(f.ctx, "q", client.Message{}, client.Message{})
				require.NoError(t, err)
				got, _, err := home.Receive(f.ctx, api.Receive{Queue: "q", Group: group, Max: 1, Wait: 5 * time.Second})
				require.NoError(t, err)
				require.Len(t, got, 1, "the home has its lease")

				f.deaf(home.id, trouble)
				require.NoError(t, command(leader, group), group)
				got, _, _ = home.Receive(f.ctx, api.Receive{Queue: "q", Group: group, Max: 1})
				require.Empty(t, got, group)
				f.net.Heal()
			}
		}
	})
}

func TestADeletedQueueTakesNoPublishAtALaggingHost(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openFaultFleet(t, layoutOf{full: 3}, time.Minute)
		var asked, lagging *Node
		for _, n := range f.full() {
			if n.member.LeadsCatalog() {
				asked = n
			} else {
				lagging = n
			}
		}
		f.deaf(lagging.id, faultnet.Rule{Delay: 300 * time.Millisecond, Only: faultnet.Entries})
		require.NoError(t, asked.DeleteQueue(f.ctx, "q"))
		_, err := lagging.Publish(f.ctx, api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{}}}})
		require.True(t, code.Is(err, code.UnknownQueue), "%v", err)
	})
}

func TestANewHomeRefusesNoResetOrDeletion(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 5*time.Minute)
		leader, c := f.awaitLeader(nil), f.clientOf(testTenant)
		f.group("g", leader)
		read, err := leader.group(f.ctx, "q", nil, "g")
		require.NoError(t, err)
		_, err = c.MoveGroup(f.ctx, "q", "g", f.follower().id)
		require.NoError(t, err)

		_, err = read.Reset(f.ctx, queue.Start{Kind: queue.StartLatest})
		require.NoError(t, err)
		require.NoError(t, read.Delete(f.ctx))
		require.True(t, code.Is(read.Delete(f.ctx), code.UnknownGroup))
	})
}

// The code matters, because PauseQueue and the Go client's EnsureQueue repeat a change only if it is fenced.
func TestOptionsThatAGrowthHasOvertakenAreFenced(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 5*time.Minute)
		leader, c := f.awaitLeader(nil), f.clientOf(testTenant)
		before, err := leader.member.Queue(f.ctx, "q")
		require.NoError(t, err)
		_, err = c.GrowQueue(f.ctx, "q", 2)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			q, err := leader.member.Queue(f.ctx, "q")
			return err == nil && q.Options.Partitions == 2
		}, time.Minute, 10*time.Millisecond)

		paused := before.Options
		paused.Paused = true
		_, err = leader.setOptions(f.ctx, before, paused)
		require.True(t, code.Is(err, code.MutationFenced), "%v", err)
	})
}

// lateChange cancels, reschedules or removes one delayed message, and says whether that was confirmed.
type lateChange func(ctx context.Context, c *client.Client, address uint64) bool

var lateChangeKinds = []lateChange{
	func(ctx context.Context, c *client.Client, address uint64) bool {
		return c.CancelDelayed(ctx, &pb.CancelDelayedRequest{Queue: "q", Address: address}) == nil
	},
	func(ctx context.Context, c *client.Client, address uint64) bool {
		_, err := c.RescheduleDelayed(ctx,
			&pb.RescheduleDelayedRequest{Queue: "q", Address: address, DelayMs: queue.Day})
		return err == nil
	},
	func(ctx context.Context, c *client.Client, address uint64) bool {
		res, err := c.ActOnMessages(ctx, &pb.ActOnMessagesRequest{Queue: "q", Group: "g", Act: pb.Act_ACT_REMOVE,
			Addresses: []uint64{address}})
		return err == nil && res.Changed == 1
	},
}

// Messages are changed in the last 30 ms before they are due, while the home moves and then fails.
func TestLateChangesBind(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		const apart = 7 * time.Millisecond
		f := openFaultFleet(t, layoutOf{full: 3}, time.Hour)
		f.group("g", f.follower())
		f.everywhere(faultnet.Rule{Delay: 2 * time.Millisecond, Jitter: 4 * time.Millisecond})
		c, n := f.clientOf(testTenant), *lateChanges*len(lateChangeKinds)
		first, messages := time.Now().Add(5*time.Second), make([]client.Message, n)
		due := func(i int) time.Time { return first.Add(time.Duration(i) * apart) }
		for i := range messages {
			messages[i] = client.Message{Body: strconv.AppendInt(nil, int64(i), 10), Due: due(i)}
		}
		stored, err := c.Publish(f.ctx, "q", messages...)
		require.NoError(t, err)

		var mu sync.Mutex
		confirmed, delivered := make([]bool, n), make([]bool, n)
		consuming, stop := context.WithCancel(f.ctx)
		var consumer, changes sync.WaitGroup
		consumer.Go(func() {
			err := c.Consume(consuming, "q", "g", func(_ context.Context, d *client.Delivery) error {
				mu.Lock()
				defer mu.Unlock()
				i, err := strconv.Atoi(string(d.Body))
				delivered[i] = true
				return err
			}, client.ConsumeOptions{})
			if consuming.Err() == nil {
				t.Errorf("the consumer has stopped: %v", err)
			}
		})
		defer consumer.Wait()
		defer stop()
		random := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
		for i := range n {
			at := due(i).Add(-time.Duration(random.Int64N(int64(30 * time.Millisecond))))
			if i < len(lateChangeKinds) { // One change of each kind is certain to come too late.
				at = due(i).Add(time.Second)
			}
			changes.Go(func() {
				if ctxtime.Sleep(f.ctx, time.Until(at)) == nil {
					confirmed[i] = lateChangeKinds[i%len(lateChangeKinds)](f.ctx, c, stored[i].Address)
				}
			})
		}
		require.NoError(t, ctxtime.Sleep(f.ctx, time.Until(due(n/3))))
		leader := f.awaitLeader(nil)
		next := f.others(leader.id)[0]
		if f.home(leader, "g") == next {
			next = f.others(leader.id)[1]
		}
		_, err = c.MoveGroup(f.ctx, "q", "g", next)
		require.NoError(t, err)
		require.NoError(t, ctxtime.Sleep(f.ctx, time.Until(due(2*n/3))))
		f.deaf(next, faultnet.Rule{Cut: true})
		f.mute(next, faultnet.Rule{Cut: true})
		f.eventually("another home", func() bool { return f.home(leader, "g") != next })
		f.net.Heal()
		changes.Wait()

		f.eventually("only rescheduled messages are left", func() bool {
			g, err := leader.group(f.ctx, "q", nil, "g")
			list, _ := leader.ListDelayed(f.ctx, api.ListDelayed{Queue: "q", Limit: 1, Count: true})
			return !code.Is(err, code.NoLeader) && g.Info().Counters.Unfinished == list.NotDue
		})
		stop()
		consumer.Wait()
		counts := make([]struct{ Confirmed, Delivered int }, len(lateChangeKinds))
		for i := range n {
			require.False(t, confirmed[i] && delivered[i], "message %d, change %d", i, i%len(lateChangeKinds))
			if count := &counts[i%len(counts)]; confirmed[i] {
				count.Confirmed++
			} else if delivered[i] {
				count.Delivered++
			}
		}
		t.Logf("cancels, reschedules and removals: %+v", counts)
		for _, count := range counts {
			require.True(t, count.Confirmed > 0 && count.Delivered > 0, "each kind has both outcomes")
		}
		require.Greater(t, counts[0].Delivered, 1, "the cancels race with the deliveries")
	})
}
