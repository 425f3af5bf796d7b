package engine

import (
	"slices"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/internal/fleettest"
)

// loneTransport is the transport of an engine without other hosts.
type loneTransport struct {
	raftio.ITransport
	engine *Engine
}

func (l loneTransport) Create(
	c config.NodeHostConfig, h raftio.MessageHandler, _ raftio.ChunkHandler,
) raftio.ITransport {
	l.engine.Connect(h, c.GetDeploymentID())
	return l
}

func (loneTransport) Validate(string) bool { return true }
func (loneTransport) Name() string         { return "lone" }
func (loneTransport) Start() error         { return nil }
func (loneTransport) Close() error         { return nil }

// openLoneEngine opens an engine on an empty directory. The test runs in fleettest.Run.
func openLoneEngine(t *testing.T) *Engine {
	e := New(env.New(env.Options{
		HostID: 1, DataDir: t.TempDir(), Log: zap.NewNop(), RTT: 100 * time.Millisecond, HeartbeatTicks: 1,
		ElectionTicks: 5, ProposeTimeout: time.Second,
	}), Options{RaftAddr: freeport.For(t), ExecWorkers: 1, StateWorkers: 4})
	e.OnUse = func(*Replica) {}
	e.Register(func() string { return "" })
	t.Cleanup(func() {
		e.Tasks.Stop()
		e.Close()
		e.Unregister()
	})
	require.NoError(t, e.Open(Hooks{Transports: loneTransport{engine: e}}))
	return e
}

// startLoneReplica starts the only replica of a shard.
func startLoneReplica(t *testing.T, e *Engine, shard uint64) *Replica {
	run := e.NewReplica(shard, 1, false)
	cfg := config.Config{ShardID: shard, ReplicaID: 1, ElectionRTT: 5, HeartbeatRTT: 1, WaitReady: true}
	require.NoError(t, e.Start(run, func(nh *dragonboat.NodeHost) error {
		return nh.StartReplica(map[uint64]string{1: Target(1)}, false, newCounter, cfg)
	}))
	return run
}

func TestStoppedReplicaHoldsNoRequests(t *testing.T) {
	fleettest.Run(t, testStoppedReplicaHoldsNoRequests)
}

func testStoppedReplicaHoldsNoRequests(t *testing.T) {
	e := openLoneEngine(t)
	run := startLoneReplica(t, e, 2)
	slots := readSlotsOf(e.nodeHost, run.Shard)
	holdsRequest := func() bool {
		held := slices.Concat(slots[0], slots[1])
		return slices.ContainsFunc(held, func(r *dragonboat.RequestState) bool { return r != nil })
	}
	require.NotEmpty(t, slots[0])
	require.NotEmpty(t, slots[1])
	_ = e.ReadIndex(t.Context(), run.Shard) // Any outcome leaves the request in its slot.
	require.True(t, holdsRequest())
	e.Stop(run)
	require.False(t, holdsRequest())
}

func TestStoppedReplicaLeavesNoMarks(t *testing.T) { fleettest.Run(t, testStoppedReplicaLeavesNoMarks) }

func testStoppedReplicaLeavesNoMarks(t *testing.T) {
	e := openLoneEngine(t)
	startLoneReplica(t, e, 2)
	require.Equal(t, 4, dropReadyMarks(e.nodeHost, 2), "the marks of a start")
	run := startLoneReplica(t, e, 3)
	e.Stop(run)
	fleettest.Await(t, func() bool { return e.nodeHost.RemoveData(3, 1) == nil }, "the engine releases the replica")
	require.Zero(t, dropReadyMarks(e.nodeHost, 3))
}

func TestWokenReplicaCountsDeadlinesFromNow(t *testing.T) {
	fleettest.Run(t, testWokenReplicaCountsDeadlinesFromNow)
}

func testWokenReplicaCountsDeadlinesFromNow(t *testing.T) {
	e := openLoneEngine(t)
	startLoneReplica(t, e, 2)
	fleettest.Await(t, func() bool { return requestClock(e.nodeHost, 2) > 0 }, "the engine ticks")
	for shard := uint64(3); shard < 8; shard++ { // An election takes a fraction of a tick.
		run := startLoneReplica(t, e, shard)
		fleettest.Await(t, func() bool {
			e.Campaign(catalog.Placement{}, run, BootstrapTerm)
			leader, _ := e.OwnLeader(shard)
			return leader != 0
		}, "the shard has a leader")
		require.NotZero(t, requestClock(e.nodeHost, shard))
	}
}
