package node

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// lifeQueue is one queue on a fleet whose clocks can be moved. All times in its tests are hours, so the speed of the
// machine decides nothing.
type lifeQueue struct {
	*adminFleet
	q     string
	ahead *atomic.Int64
}

// TestMessageLife types the cases of docs/reference/message-life.md in a user's order.
func TestMessageLife(t *testing.T) { fleettest.Run(t, testMessageLife) }

func testMessageLife(t *testing.T) {
	ahead := new(atomic.Int64)
	d, _ := devFleet(t, func(c *Config) {
		c.wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	log := queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 168 * queue.Hour}
	mortal := queue.QueueOptions{TTLMs: queue.Hour}
	for _, c := range []struct {
		name    string
		options queue.QueueOptions
		run     func(lifeQueue)
	}{
		{"late-groups", queue.QueueOptions{}, lifeQueue.lateGroups},
		{"retention", log, lifeQueue.retention},
		{"delay-beyond-retention", log, lifeQueue.delayBeyondRetention},
		{"life-begins-when-due", mortal, lifeQueue.lifeBeginsWhenDue},
		{"redrive", mortal, lifeQueue.redrive},
		{"idle-queue", mortal, lifeQueue.idleQueue},
		{"dedup", queue.QueueOptions{DedupMs: queue.Day}, lifeQueue.dedup},
		{"deleted-queue", queue.QueueOptions{}, lifeQueue.deletedQueue},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			f := lifeQueue{&adminFleet{t: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}, c.name, ahead}
			f.pass(0)
			f.create(f.q, c.options)
			c.run(f)
		})
	}
}

// await waits until ok holds for a full host.
func (f lifeQueue) await(what string, ok func(*partition.Partition) bool) {
	f.t.Helper()
	fleettest.Await(f.t, func() bool {
		return slices.ContainsFunc(f.d.Nodes[:2], func(n *Node) bool {
			_, d, err := n.member.PartitionOf(f.ctx, f.q, nil)
			return err == nil && ok(d)
		})
	}, what)
}

// pass moves all clocks and waits until the hosts have reported to one another.
func (f lifeQueue) pass(d time.Duration) {
	f.ahead.Add(int64(d))
	for _, n := range f.d.Nodes {
		n.raft.Clock().Accept()
	}
	for _, n := range f.d.Nodes {
		for _, other := range f.d.Nodes {
			fleettest.Await(f.t, func() bool {
				offset, refused, known := n.member.ClockOf(other.id)
				return n == other || known && !refused && offset.Abs() < time.Second &&
					n.raft.Peers().Process(other.id) != 0
			})
		}
	}
}

func (f lifeQueue) put(body string, delay time.Duration) {
	f.send(f.q, queue.Publish{Messages: []queue.Message{{Body: []byte(body)}}}, delay)
}

func (f lifeQueue) once(id string) queue.Address {
	return f.send(f.q, queue.Publish{Messages: []queue.Message{{Body: []byte(id), DedupID: []byte(id)}}})[0]
}

// gets receives the bodies, in that order.
func (f lifeQueue) gets(group string, want ...string) (all []api.Delivery) {
	f.t.Helper()
	var got []string
	for polls := 0; polls < 6 && len(got) < len(want); polls++ {
		for _, d := range f.receive(f.q, group, "", len(want)-len(got)) {
			all, got = append(all, d), append(got, string(d.Message.Body))
		}
	}
	require.Equal(f.t, want, got, "group %s", group)
	return all
}

func (f lifeQueue) awaitLine(line queue.Address) {
	f.await("housekeeping", func(d *partition.Partition) bool { return d.State().Meta().Line >= line })
}

func (f lifeQueue) reschedule(a queue.Address, delay time.Duration) error {
	_, err := try(f.adminFleet, func(n *Node) (queue.Stamp, error) {
		return n.ChangeDelayed(f.ctx, api.ChangeDelayed{Queue: f.q, Address: a, Delay: delay})
	})
	return err
}

func (f lifeQueue) lateGroups() {
	f.put("call back", time.Hour)
	f.awaitLine(1)
	starts := []queue.Start{{}, {Kind: queue.StartAddress, At: 1}, {Kind: queue.StartTime, At: 1}}
	for i, start := range starts {
		g := must(f.adminFleet, func(n *Node) (api.GroupInfo, error) {
			return n.CreateGroup(f.ctx, api.CreateGroup{Queue: f.q, Name: itoa(uint64(i)), Start: start})
		})
		require.EqualValues(f.t, 1, g.Counters.Unfinished, "start %+v", start)
	}
	f.pass(time.Hour)
	for _, group := range []string{api.DefaultGroup, "0", "1", "2"} {
		f.gets(group, "call back")
	}
}

func (f lifeQueue) retention() {
	f.group(f.q, "billing", queue.GroupConfig{})
	f.put("monday", time.Hour)
	f.put("one", 0)
	f.put("two", 0)
	f.settle(api.SettleReject, f.q, "billing", "bad", f.gets("billing", "one")...)
	f.awaitLine(2)
	require.EqualValues(f.t, 1, f.info(f.q, "billing").Counters.Dead)
	f.group(f.q, "audit", queue.GroupConfig{})
	f.settle(api.SettleAck, f.q, "audit", "", f.gets("audit", "one", "two")...)
	f.pass(time.Hour)
	f.gets("audit", "monday")
}

func (f lifeQueue) delayBeyondRetention() {
	_, err := try(f.adminFleet, func(n *Node) (api.PublishReply, error) {
		return n.Publish(f.ctx, api.Publish{Queue: f.q, Delays: []time.Duration{200 * time.Hour},
			Publish: queue.Publish{Messages: []queue.Message{{}}}})
	})
	f.refused(code.DelayTooLong, err)
	require.Regexp(f.t, "720000000.* 604800000 ", err.Error())
	f.put("later", time.Hour)
	f.refused(code.DelayTooLong, f.reschedule(1, 200*time.Hour))
	require.NoError(f.t, f.reschedule(1, 100*time.Hour))
}

func (f lifeQueue) lifeBeginsWhenDue() {
	f.group(f.q, "w", queue.GroupConfig{})
	f.put("delayed", 2*time.Hour)
	f.put("moved", time.Hour/2)
	f.put("expires", 0)
	require.NoError(f.t, f.reschedule(2, 2*time.Hour+time.Minute))
	f.pass(2*time.Hour + 2*time.Minute)
	f.gets("w", "delayed", "moved")
	f.await("expiry", func(d *partition.Partition) bool { return d.State().Meta().Counters.Expired == 1 })
}

func (f lifeQueue) redrive() {
	f.group(f.q, "w", queue.GroupConfig{})
	f.put("again", 0)
	f.settle(api.SettleReject, f.q, "w", "bad", f.gets("w", "again")...)
	f.pass(5 * time.Hour)
	must(f.adminFleet, func(n *Node) (api.DeadReply, error) {
		return n.RedriveDead(f.ctx, api.Dead{Queue: f.q, Group: "w"})
	})
	require.Equal(f.t, "ready", f.explain(f.q, "w", 1, "").Verdict)
	f.gets("w", "again")
}

func (f lifeQueue) idleQueue() {
	require.EqualValues(f.t, 1, f.once("nightly"))
	f.settle(api.SettleAck, f.q, api.DefaultGroup, "", f.gets(api.DefaultGroup, "nightly")...)
	f.pass(24 * time.Hour)
	require.EqualValues(f.t, 2, f.once("nightly"), "the window of five minutes is over")
	f.gets(api.DefaultGroup, "nightly")
}

func (f lifeQueue) dedup() {
	f.once("paid")
	f.settle(api.SettleAck, f.q, api.DefaultGroup, "", f.gets(api.DefaultGroup, "paid")...)
	f.once("purged")
	must(f.adminFleet, func(n *Node) (api.PurgeReply, error) {
		return n.PurgeQueue(f.ctx, api.PurgeQueue{Queue: f.q, All: true})
	})
	require.Equal(f.t, []queue.Address{1, 3, 3}, []queue.Address{f.once("paid"), f.once("purged"), f.once("purged")})
	f.gets(api.DefaultGroup, "purged")
}

func (f lifeQueue) deletedQueue() {
	g := f.group(f.q, "w", queue.GroupConfig{})
	answer := make(chan error, 1)
	go func() {
		_, err := try(f.adminFleet, func(n *Node) ([]api.Delivery, error) {
			ds, _, err := n.Receive(f.ctx, api.Receive{Queue: f.q, Group: "w", Wait: 20 * time.Second})
			return ds, err
		})
		answer <- err
	}()
	f.await("a waiting consumer", func(d *partition.Partition) bool { return d.HomeStats()[g.ID].Waiters == 1 })
	must(f.adminFleet, func(n *Node) (bool, error) { return true, n.DeleteQueue(f.ctx, f.q) })
	f.refused(code.UnknownQueue, <-answer)
}
