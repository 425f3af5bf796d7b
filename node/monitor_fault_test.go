package node

import (
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func (f *faultFleet) viewer(n *Node) viewer { return newViewer(f.T, f.ctx, n, "", testTenant) }

func TestMonitorShowsLostHosts(t *testing.T) { fleettest.Run(t, testMonitorShowsLostHosts) }

func testMonitorShowsLostHosts(t *testing.T) {
	noConsole := func(c *Config) { c.NoConsole = true }
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1, config: noConsole}, 5*time.Minute)
	v := f.viewer(f.nodes[0])
	require.Contains(t, answer(v, v.GetHistory, &tierqv1.GetHistoryRequest{Queue: "q"}).NotKept, "no_console")
	page, err := http.Get("http://" + f.nodes[0].APIAddr().String() + "/console/")
	require.NoError(t, err)
	require.NoError(t, page.Body.Close())
	require.Equal(t, http.StatusNotFound, page.StatusCode, "no_console")
	v.create(&tierqv1.CreateQueueRequest{
		Name: "strict", Options: &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT},
	})
	v.send("q", 0, 3)
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.EqualValues(t, 1, o.Queues.AtRisk)
		require.Len(t, o.NextLoss, 3)
		require.Equal(t, [2]uint32{1, 0}, [2]uint32{o.NextLoss[1].ReadOnly, o.NextLoss[2].ReadOnly})
	})

	f.eventually("host 1 has all", func() bool { return f.stateOn(f.nodes[0]).Meta().Last == 3 })
	f.stop(1)
	o := v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.False(t, o.Hosts[1].Host.Alive)
		require.Equal(t, [3]uint32{1, 1, 2}, [3]uint32{o.Queues.OneDisk, o.Queues.ReadOnly, o.Queues.AtRisk})
		require.Len(t, o.NextLoss, 2)
		require.Subset(t, checksOf(o.Findings), []string{"hosts", "copies", "next-loss"})
	})
	require.True(t, !o.Hosts[1].Reported && o.Hosts[1].Reading == nil && !o.Hosts[1].Member.Alive)
	require.Contains(t, v.showsState("q", stateOneDisk).UnreportedHosts, uint64(2))

	f.stop(2) // The catalog loses its quorum too.
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.False(t, o.Hosts[2].Host.Alive)
		require.Equal(t, [2]uint32{2, 0}, [2]uint32{o.Queues.Stopped, o.Queues.AtRisk})
		require.Subset(t, checksOf(o.Findings), []string{"catalog", "leader"})
		require.Zero(t, o.CatalogLeaderHost)
	})
	q := v.showsState("q", stateStopped)
	require.EqualValues(t, 3, q.Stats.Load.Waiting)
	require.Nil(t, q.Stats.Load.InPerSecond)
	require.Equal(t, []string{"q", "strict"}, v.names(&tierqv1.ListQueueStatsRequest{}))
}

// A host that hears nothing counts as alive, because its own reports still arrive.
func TestMonitorLeavesOutAHostThatHangs(t *testing.T) {
	fleettest.Run(t, testMonitorLeavesOutAHostThatHangs)
}

func testMonitorLeavesOutAHostThatHangs(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 5*time.Minute)
	v := f.viewer(f.nodes[0])
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) { require.True(t, o.Hosts[2].Reported) })
	f.deaf(3, faultnet.Rule{Cut: true})
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.True(t, o.Hosts[2].Host.Alive && o.Hosts[1].Reported)
		require.Contains(t, o.Hosts[2].Unreported, "did not report within")
		require.Nil(t, o.Hosts[2].Reading)
	})
}

func TestMonitorAtAHostWithoutAReplica(t *testing.T) {
	fleettest.Run(t, testMonitorAtAHostWithoutAReplica)
}

func testMonitorAtAHostWithoutAReplica(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 4}, 5*time.Minute)
	var outside int
	f.eventually("one host has no replica", func() bool {
		holders := f.nodes[0].member.FullReplicas(f.shard)
		outside = slices.IndexFunc(f.nodes, func(n *Node) bool {
			return !slices.ContainsFunc(holders, func(r partition.Replica) bool { return r.Host == n.id })
		})
		return len(holders) > 0 && outside >= 0
	})
	v := f.viewer(f.nodes[outside])
	_, err := v.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})
	require.NoError(t, err)
	v.send("q", 0, 3)
	f.eventually("a message is rejected", func() bool {
		settled, err := v.c.Reject(f.ctx, "q", "g", "bad", v.take("q", 0, "", 1)...)
		return err == nil && settled[0].Err == nil
	})
	shows(v, v.ListDeadReasons, &tierqv1.ListDeadReasonsRequest{Queue: "q", Group: "g"},
		func(t *assert.CollectT, r *tierqv1.ListDeadReasonsResponse) {
			require.Len(t, r.Reasons, 1)
			require.Equal(t, "bad", r.Reasons[0].Reason)
		})
	listed := func(check func(*assert.CollectT, *tierqv1.QueueStats)) {
		shows(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{},
			func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) { check(t, l.Queues[0]) })
	}
	listed(func(t *assert.CollectT, s *tierqv1.QueueStats) {
		require.Equal(t, stateHealthy, s.State)
		require.EqualValues(t, 3, s.Load.GetWaiting()+s.Load.GetDead())
	})

	for _, r := range f.nodes[outside].member.FullReplicas(f.shard) {
		f.stop(int(r.Host - 1))
	}
	listed(func(t *assert.CollectT, s *tierqv1.QueueStats) {
		require.Equal(t, stateStopped, s.State)
		require.Nil(t, s.Load, "the figures of silent hosts are gone")
	})
}

func TestMonitorWakesNoReplica(t *testing.T) { fleettest.Run(t, testMonitorWakesNoReplica) }

func testMonitorWakesNoReplica(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 5*time.Minute)
	v := f.viewer(f.nodes[0])
	_, err := v.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})
	require.NoError(t, err)
	v.send("q", 0, 3)
	viewers := []viewer{f.viewer(f.nodes[0]), f.viewer(f.nodes[1])}
	poll := func() (surveyed uint64) {
		var polls sync.WaitGroup
		for i, v := range viewers {
			polls.Go(func() {
				_, err := route.Call(f.ctx, v.GetQueueStats, &tierqv1.GetQueueStatsRequest{Queue: "q"})
				assert.NoError(t, err)
				o, err := route.Call(f.ctx, v.Overview, &tierqv1.OverviewRequest{})
				if assert.NoError(t, err) && i == 0 {
					surveyed = o.SurveyedUnixMs
				}
			})
		}
		polls.Wait()
		return surveyed
	}
	surveys := map[uint64]bool{}
	f.eventually("the partition falls asleep, and sleeps through three surveys", func() bool {
		surveyed := poll()
		if slices.ContainsFunc(f.running(), func(n *Node) bool { return !n.raft.Asleep(f.shard) }) {
			require.Empty(t, surveys, "a replica has woken")
			return false
		}
		surveys[surveyed] = true
		return len(surveys) == 3
	})
	require.EqualValues(t, 3, viewers[0].showsState("q", stateHealthy).Stats.Load.Waiting)
}
