package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

var (
	withWitness = layoutOf{full: 2, witnesses: 1}
	threeFull   = layoutOf{full: 3}
)

func TestColdPartitionServes(t *testing.T) {
	run := coldCases(t)
	run("wake with a witness", withWitness, coldWakesForCalls)
	run("wake of three", threeFull, coldWakesForCalls)
	run("waiting consumer", withWitness, coldConsumerWaits)
	run("short polls", withWitness, coldShortPolls)
	run("readiness", withWitness, coldWakeKeepsReadiness)
	run("due times", withWitness, coldKeepsTime)
	run("options", threeFull, coldTakesOptions)
	run("lease", withWitness, coldWaitsForLeases)
}

func TestColdPartitionInTrouble(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)
	run("follower away", withWitness, coldWithoutAFollower)
	run("follower cut off", threeFull, coldFollowerMissesAWake)
	run("home down", withWitness, coldHomeIsReplaced)
	run("home down under a consumer", withWitness, coldConsumerOutlivesItsHome)
	run("home down, two partitions", withWitness, coldForwardsWithoutAHome)
	run("drain", layoutOf{full: 4}, coldIsDrained)
	run("restart", withWitness, coldOverARestart)
	run("no quorum", withWitness, coldWithoutAQuorum)
	run("lost host", layoutOf{full: 4}, coldOutlivesAHost)
}

func TestColdLimits(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)
	run("birth", withWitness, coldBirthAtFirstUse)
	run("birth without the witness", withWitness, func(f *faultFleet) { coldBirthWithout(f, 2) })
	run("birth without a full host", withWitness, func(f *faultFleet) { coldBirthWithout(f, 1) })
	run("long log", withWitness, coldCutsItsLog)
	run("storm", layoutOf{full: 2, witnesses: 1, config: func(c *Config) { c.Cold.MaxRunning = 8 }}, coldStorm)
}

func coldWakesForCalls(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.withoutWake(func() {
		for _, n := range f.full() {
			info := f.describeAt(n, "q")
			require.EqualValues(f, 1, info.Messages)
			require.EqualValues(f, 1, info.Groups[0].Account.Ready)
			require.EqualValues(f, partition.QuorumHealthy, info.Partitions[0].QuorumState)
			if info.Partitions[0].LeaderHost == n.id {
				require.EqualValues(f, 2, info.Partitions[0].DataCopies)
			}
			groups, err := n.ListGroups(f.ctx, "q", nil)
			require.NoError(f, err)
			require.Len(f, groups, 1)
			stored, _, err := n.Browse(f.ctx, api.Browse{Queue: "q", Limit: 10, MaxBytes: 1 << 10})
			require.NoError(f, err)
			require.Len(f, stored, 1)
			_, err = n.ListQueues(f.ctx, "")
			require.NoError(f, err)
			_, err = n.gatherer().Gather()
			require.NoError(f, err)
		}
	})
	require.Equal(f, "message 1", f.take("q"))
	require.True(f, f.describeAt(f.nodes[0], "q").Groups[0].Released, "the home of a cold group waits for no lease")

	f.cools()
	reply, err := f.nodes[1].Publish(f.ctx, api.Publish{Queue: "q", Publish: queue.Publish{
		Messages: []queue.Message{{Body: []byte("first try")}},
	}})
	require.NoError(f, err, "any full host wakes the partition, and leads it")
	require.EqualValues(f, 2, reply.DataCopies)
	require.Equal(f, "first try", f.take("q"))
}

// waitsCold returns once a receive waits at the cold partition, and is counted there.
func (f *faultFleet) waitsCold() {
	f.Helper()
	f.eventually("a receive waits at the cold home", f.hasColdWaiter)
}

func (f *faultFleet) hasColdWaiter() bool {
	return slices.ContainsFunc(f.full(), func(n *Node) bool {
		if !n.raft.Cold().Is(f.shard) {
			return false
		}
		groups, err := n.ListGroups(f.ctx, "q", nil)
		return err == nil && groups[0].Waiting == 1
	})
}

func coldConsumerWaits(f *faultFleet) {
	got := make(chan string)
	for seq := range queue.Seq(2) { // The second receive begins at a running partition.
		go func() { got <- f.take("q") }()
		f.waitsCold()
		f.send("q", seq+1, queue.Message{})
		require.Equal(f, fmt.Sprint("message ", seq+1), <-got)
	}

	home := f.nodes[f.indexOf(f.describeAt(f.nodes[0], "q").Groups[0].HomeHost)]
	ended := make(chan error)
	go func() {
		_, _, err := home.Receive(f.ctx, api.Receive{Queue: "q", Group: "g", Max: 1, Wait: 20 * time.Second})
		ended <- err
	}()
	f.waitsCold()
	f.withoutWake(func() {
		require.NoError(f, home.DeleteQueue(f.ctx, "q"))
		require.True(f, code.Is(<-ended, code.UnknownQueue))
		f.eventually("the shard is forgotten", func() bool { return home.raft.Catalog().Forgotten(f.shard) })
	})
}

// A host remembers that a cold partition was empty, which must hide no message from the next receive.
func coldShortPolls(f *faultFleet) {
	poll := func() (got int) {
		for _, n := range f.full() {
			ds, _, _ := n.Receive(f.ctx, api.Receive{Queue: "q", Group: "g", Max: 1})
			for _, d := range ds {
				ack := api.Settle{Queue: "q", Group: "g", Kind: api.SettleAck, Receipts: []string{d.Receipt}}
				_, err := n.Settle(f.ctx, ack)
				require.NoError(f, err)
				got++
			}
		}
		return got
	}
	for seq := range queue.Seq(2) {
		f.withoutWake(func() { require.Zero(f, poll()+poll()) })
		f.send("q", seq+1, queue.Message{})
		f.cools()
		require.Equal(f, 1, poll())
	}
}

func coldWakeKeepsReadiness(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.cools()
	f.everywhere(faultnet.Rule{Cut: true, Only: func(m raftpb.MessageType) bool { return m == raftpb.RequestVote }})
	n, woken := f.nodes[0], make(chan error)
	go func() { woken <- n.raft.Cold().Wake(f.ctx, f.shard) }()
	f.eventually("the replica runs", func() bool { return n.member.Local(f.shard) != nil })
	require.NoError(f, n.ready())
	require.NoError(f, <-woken)
	require.ErrorContains(f, n.ready(), "has no leader", "the wake has found none")
}

// dueCold is a time that ends when the partition is cold.
const dueCold = 8 * time.Second

func coldKeepsTime(f *faultFleet) {
	f.createQueue("brief", queue.QueueOptions{TTLMs: uint64(dueCold.Milliseconds())})
	f.send("brief", 1, queue.Message{})
	// A slow fleet may reach the due time before it is cold. The next message then has a longer delay.
	for seq, wasCold := queue.Seq(1), false; !wasCold; seq++ {
		due := stampIn(dueCold * time.Duration(seq))
		f.send("q", seq, queue.Message{VisibleAt: due})
		got := make(chan queue.Stamp, 1)
		go func() { f.take("q"); got <- stampIn(0) }()
		f.eventually("the receive waits at the cold home, or has ended", func() bool {
			wasCold = f.hasColdWaiter()
			return wasCold || len(got) > 0
		})
		f.eventually("the delivery", func() bool { return len(got) > 0 })
		require.GreaterOrEqual(f, <-got, due)
	}
	f.eventually("the message expires without a call", func() bool {
		return f.describeAt(f.nodes[0], "brief").Messages == 0
	})
}

func coldTakesOptions(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.cools()
	setPaused := func(paused bool) {
		f.atSomeHost("a change of the pause", func(ctx context.Context, n *Node) error {
			_, err := n.PauseQueue(ctx, "q", paused)
			return err
		})
	}
	setPaused(true)
	f.eventually("the replicas have the new options", func() (paused bool) {
		f.nodes[1].member.Peek(f.shard, func(p *partition.Partition) { paused = p.State().Meta().Options.Paused })
		return paused
	})
	f.withoutWake(func() {
		home := f.nodes[f.indexOf(f.describeAt(f.nodes[0], "q").Groups[0].HomeHost)]
		_, _, err := home.Receive(f.ctx, api.Receive{Queue: "q", Group: "g", Max: 1})
		require.True(f, code.Is(err, code.GroupPaused), "%v", err)
	})
	setPaused(false)
	require.Equal(f, "message 1", f.take("q"))
}

func coldWaitsForLeases(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	require.Equal(f, "message 1", f.awaitMessage(dueCold/2))
	f.cools()
	group := f.describeAt(f.nodes[0], "q").Groups[0]
	require.EqualValues(f, 1, group.Counters.Retries, "the partition has run until the lease's end")
	require.Equal(f, "message 1", f.take("q"))
}

func coldWithoutAFollower(f *faultFleet) {
	f.cools()
	f.stop(1)
	f.send("q", 1, queue.Message{})
	f.cools()
	part := f.describeAt(f.nodes[0], "q").Partitions[0]
	require.EqualValues(f, 1, part.DataCopies)
	require.EqualValues(f, partition.QuorumSoft, part.QuorumState)

	f.start(1)
	f.eventually("the host has caught up", func() bool { return f.nodes[1].arrived() == nil })
	f.cools()
	f.stop(0)
	require.Equal(f, "message 1", f.take("q"))
}

func coldFollowerMissesAWake(f *faultFleet) {
	f.cools()
	f.deaf(3, faultnet.Rule{Cut: true})
	f.mute(3, faultnet.Rule{Cut: true})
	f.eventually("host 3 is silent", func() bool { return !f.nodes[0].Alive(3) && !f.nodes[1].Alive(3) })
	f.send("q", 1, queue.Message{})
	f.eventually("the others are cold", func() bool { return f.nodes[0].raft.Cold().Is(f.shard) })
	_, err := f.nodes[2].ListGroups(f.ctx, "q", nil)
	require.True(f, code.Is(err, code.NoLeader), "a host that is cut off knows that it may be behind: %v", err)

	f.net.Heal()
	f.eventually("host 3 has the message without a call", func() (has bool) {
		f.nodes[2].member.Peek(f.shard, func(p *partition.Partition) { has = p.State().Meta().Last == 1 })
		return has
	})
}

func coldHomeIsReplaced(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.cools()
	f.stop(f.indexOf(f.describeAt(f.nodes[0], "q").Groups[0].HomeHost))
	require.Equal(f, "message 1", f.take("q"))
}

func coldConsumerOutlivesItsHome(f *faultFleet) {
	u := f.user(testTenant)
	next := u.consume("q")
	f.waitCold(1)
	f.stop(f.indexOf(f.describeAt(f.nodes[0], "q").Groups[0].HomeHost))
	before := f.wakes()
	f.waitCold(1)
	require.Equal(f, before, f.wakes(), "the loss of a home wakes nothing while no message is ready")
	u.publish("q", "", "after the loss")
	require.Equal(f, "after the loss", next())
}

func coldForwardsWithoutAHome(f *faultFleet) {
	u := f.user(testTenant)
	u.ensure("two", client.QueueSpec{Partitions: 2}, client.GroupSpec{})
	_, err := u.c.MoveGroup(f.ctx, "two", "g", 2)
	require.NoError(f, err)
	for p := range uint32(2) {
		f.atSomeHost("a publish", func(ctx context.Context, n *Node) error {
			_, err := n.Publish(ctx, api.Publish{Queue: "two", Partition: &p, Publish: oncePublished("held")})
			return err
		})
	}
	f.cools()
	f.stop(1)
	transport := &http.Transport{DialContext: network.DialHTTP}
	defer transport.CloseIdleConnections()
	for range 2 { // One long poll must do for each message.
		url := fmt.Sprintf("http://%s/v1/queues/two/receive?group=g&wait=20s", f.nodes[0].APIAddr())
		res, err := tenantHTTP(transport).Post(url, "", nil)
		require.NoError(f, err)
		body, err := io.ReadAll(res.Body)
		require.NoError(f, errors.Join(err, res.Body.Close()))
		require.Contains(f, string(body), "receipt")
	}
}

func coldIsDrained(f *faultFleet) {
	f.createQueue("unborn", queue.QueueOptions{})
	f.send("q", 1, queue.Message{})
	f.cools()
	home := f.describeAt(f.nodes[0], "q").Groups[0].HomeHost
	u := f.user(testTenant)
	f.atSomeHost("the drain", func(ctx context.Context, n *Node) error {
		_, err := n.member.Change(ctx, &catalog.DrainHost{HostID: home})
		return err
	})
	f.eventually("the host is empty", func() bool { return f.nodes[f.indexOf(home)].raft.Catalog().Left(home) == 0 })
	f.stop(f.indexOf(home))
	require.Equal(f, "message 1", f.take("q"))
	u.publish("unborn", "", "first")
}

func coldOverARestart(f *faultFleet) {
	f.createQueue("brief", queue.QueueOptions{TTLMs: uint64(3 * dueCold.Milliseconds())})
	f.send("brief", 1, queue.Message{})
	f.send("q", 1, queue.Message{})
	f.cools()
	for i := range f.nodes {
		f.stop(i)
	}
	for i := range f.nodes {
		f.start(i)
	}
	f.eventually("the hosts are ready", func() bool {
		return !slices.ContainsFunc(f.running(), func(n *Node) bool { return n.arrived() != nil })
	})
	info := f.describeAt(f.nodes[0], "q")
	require.EqualValues(f, 1, info.Messages)
	_, runs := f.nodes[0].raft.SelfReplica(f.shard)
	require.False(f, runs, "a restart leaves cold replicas stopped")
	require.Equal(f, "message 1", f.take("q"))
	f.eventually("a due time outlasts the restart", func() bool { return f.describeAt(f.nodes[0], "brief").Messages == 0 })
}

func coldWithoutAQuorum(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.cools()
	f.stop(1)
	f.stop(2)
	n := f.nodes[0]
	f.eventually("no leader is claimed", func() bool { return f.level(n) == partition.QuorumElecting })
	f.eventually("the others are silent", func() bool { return len(n.raft.DownHosts()) == 2 })
	_, err := n.Publish(f.ctx, api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{}}}})
	requireReadOnly(f.T, err)
	require.NotZero(f, n.member.Leadership(f.shard).Term, "the last known epoch")
	require.True(f, n.raft.Cold().Is(f.shard), "a wake without a quorum would only take room")
	info, err := n.DescribeQueue(f.ctx, "q", nil)
	require.NoError(f, err)
	require.True(f, info.Partitions[0].Stale)
	require.EqualValues(f, 1, info.Messages)

	f.start(1)
	require.Equal(f, "message 1", f.take("q"))
}

// coldOutlivesAHost loses a host with cold and unborn replicas. The new replicas must then be able to serve.
func coldOutlivesAHost(f *faultFleet) {
	const queues = 4
	for i := range queues {
		f.createQueue(fmt.Sprint("unborn", i), queue.QueueOptions{})
		f.createQueue(fmt.Sprint("cold", i), queue.QueueOptions{})
		f.createGroup(fmt.Sprint("cold", i))
		f.send(fmt.Sprint("cold", i), 1, queue.Message{})
	}
	f.cools()
	f.stop(1)
	f.atSomeHost("the loss of host 2", func(ctx context.Context, n *Node) error {
		_, err := n.member.Change(ctx, &catalog.RemoveHost{HostID: 2, Lost: true})
		return err
	})
	f.eventually("host 2 is replaced", func() bool { return f.nodes[0].raft.Catalog().RemovedHost(2) })
	f.cools()
	f.stop(0)
	for i := range queues {
		require.Equal(f, "message 1", f.take(fmt.Sprint("cold", i)))
		f.send(fmt.Sprint("unborn", i), 1, queue.Message{})
	}
}

func coldBirthAtFirstUse(f *faultFleet) {
	f.withoutWake(func() {
		before := f.nodes[0].member.FreshView(f.ctx).Version()
		info := f.createQueue("later", queue.QueueOptions{Partitions: 4})
		require.NotZero(f, info.Partitions[3].LeaderHost)
		require.Equal(f, before+1, f.nodes[0].member.FreshView(f.ctx).Version(), "a create is one command")
		described, err := f.nodes[1].DescribeQueue(f.ctx, "later", new(uint32(2)))
		require.NoError(f, err)
		require.True(f, described.HasState)
		require.NoError(f, f.nodes[0].DeleteQueue(f.ctx, "later"))
		f.eventually("the shards are forgotten", func() bool {
			return f.nodes[0].raft.Catalog().Forgotten(info.Partitions[3].Shard)
		})
	})
}

// coldBirthWithout lets a queue be created and born while a host is down. That host's replica must then be able to
// take the place of another one.
func coldBirthWithout(f *faultFleet, away int) {
	f.stop(away)
	shard := f.createQueue("later", queue.QueueOptions{}).Partitions[0].Shard
	f.createGroup("later")
	f.send("later", 1, queue.Message{})
	f.cools()
	f.start(away)
	f.eventually("the replica is born", func() bool {
		report, ok := f.nodes[0].raft.Peers().Reported(uint64(away+1), shard)
		return ok && report.Cold && f.nodes[away].arrived() == nil
	})
	f.cools()
	f.stop(0)
	require.Equal(f, "message 1", f.take("later"))
}

func coldCutsItsLog(f *faultFleet) {
	const messages = 1500
	for seq := range queue.Seq(messages) {
		f.send("q", seq+1, queue.Message{Body: bytes.Repeat([]byte{'x'}, 2<<10)})
	}
	f.cools()
	for round := range queue.Seq(2) { // The witness's second start follows its folded log.
		f.send("q", messages+1+round, queue.Message{})
		for _, n := range f.full() {
			marks, _ := n.raft.LogMarks(f.shard)
			require.Greater(f, marks.Snapshot, uint64(messages))
		}
		f.cools()
	}
	f.stop(2)
	f.start(2)
	f.stop(1)
	f.send("q", messages+3, queue.Message{})
	require.EqualValues(f, messages+3, f.describeAt(f.nodes[0], "q").Messages)
}

func coldStorm(f *faultFleet) {
	const queues = 24
	for i := range queues {
		f.createQueue(fmt.Sprint("storm", i), queue.QueueOptions{})
	}
	var refused sync.Map
	var all sync.WaitGroup
	for i := range queues {
		all.Go(func() {
			at := 0 // The storm hits host 1. A publish follows a leader that the other host has become meanwhile.
			f.atSomeHost("a publish", func(ctx context.Context, _ *Node) error {
				_, err := f.nodes[at].Publish(ctx, api.Publish{Queue: fmt.Sprint("storm", i), Publish: queue.Publish{
					Producer: queue.Producer{Kind: queue.ProducerClient, ID: 1}, Low: 1, Messages: []queue.Message{{Seq: 1}},
				}})
				if e := code.Of(err); code.Is(err, code.Backpressure) {
					refused.Store(e.Text, e.Effect)
				} else if code.Is(err, code.StaleLeader) {
					at = 1 - at
				}
				return err
			})
		})
	}
	all.Wait()
	require.NotZero(f, f.nodes[0].raft.Cold().Stats().Refused)
	for text, effect := range refused.Range {
		require.Contains(f, text, "cold.max_running")
		require.Equal(f, code.EffectNone, effect)
	}
	f.cools()
	for i := range queues {
		require.EqualValues(f, 1, f.describeAt(f.nodes[1], fmt.Sprint("storm", i)).Messages)
	}

	// More consumers than may run start at once. Their streams wait in line.
	const consumers = 12
	for i := range consumers {
		f.createGroup(fmt.Sprint("storm", i))
	}
	f.cools()
	u := f.user(testTenant)
	var streams []func() string
	for i := range consumers {
		streams = append(streams, u.consume(fmt.Sprint("storm", i)))
	}
	for _, next := range streams {
		require.Empty(f, next())
	}
}

func TestUnusedPartitionGoesColdEarly(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
			c.Cold.Above, c.Cold.After = 4, time.Hour
		}}, 4*time.Minute)
		f.createGroup("q")
		unused := f.createQueue("unused", queue.QueueOptions{}).Partitions[0].Shard
		isCold := func(shard uint64) bool { return f.nodes[0].raft.Cold().Is(shard) }
		require.False(t, isCold(unused), "a small fleet starts its shards")
		for i := range 4 {
			f.createQueue(fmt.Sprint("later-", i), queue.QueueOptions{})
		}
		f.eventually("the unused partition goes cold", func() bool { return isCold(unused) })
		require.False(t, isCold(f.shard), "a partition with a group waits for cold.after")
		f.send("unused", 1, queue.Message{})
	})
}
