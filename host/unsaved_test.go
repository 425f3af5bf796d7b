package host

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
)

// TestLoneVoterSendsNothingOfAnUnsavedTerm: the voter restarts, and wins its election in a step that also has a
// proposal. The disk is slow with that step's save.
func TestLoneVoterSendsNothingOfAnUnsavedTerm(t *testing.T) {
	fleettest.Run(t, testLoneVoterSendsNothingOfAnUnsavedTerm)
}

func testLoneVoterSendsNothingOfAnUnsavedTerm(t *testing.T) {
	const slowSave = 300 * time.Millisecond
	var oldTerm, early, proposed atomic.Uint64
	var saved atomic.Bool
	f, shard := singleFleet(t, tap{message: func(_, _ uint64, m *raftpb.Message) {
		if old := oldTerm.Load(); old != 0 && m.ShardID != catalog.ShardID && m.Term > old && !saved.Load() {
			early.Add(1)
		}
	}})
	f.joinSingle(catalog.HostWitness)
	f.becomes(catalog.ShardID, 1, 2, 3)
	f.stop(3)
	eventually(t, "the witness is missed", func() bool { return !f.hosts[1].Reachable(3) })
	f.change(&catalog.Replicate{Replicas: 2, Witnesses: 1})
	f.change(&catalog.Reseat{Shard: shard, ToHost: 2})
	eventually(t, "the replica runs", func() bool { _, ok := f.hosts[2].Reader(shard); return ok })
	f.enqueue(f.hosts[1], shard)
	f.equal(shard, 1, 2)
	cfg := *f.hosts[1].cfg
	_, term := f.hosts[1].engine.OwnLeader(shard)
	stamp, err := f.hosts[1].Stamp(shard)
	require.NoError(t, err)
	command, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp})
	require.NoError(t, err)
	f.stop(1)

	oldTerm.Store(term)
	f.beforeStart = func(h *RaftHost) {
		before := func(updates []raftpb.Update) {
			if saved.Load() {
				return
			}
			for _, u := range updates {
				if u.ShardID == shard && u.Term > term {
					proposed.Store(uint64(len(u.EntriesToSave) - 1))
					task.Pause(h.tasks.Context(), slowSave)
					saved.Store(true)
					return
				}
			}
			task.Pause(h.tasks.Context(), time.Millisecond)          // Each proposal brings a step at once.
			if run, err := h.engine.FullReplica(shard); err == nil { // for the next step
				_, _ = nodeHostOf(h).Propose(*hosttest.Field[*client.Session](run, "session"), command, time.Second)
			}
		}
		hosttest.Field[atomic.Pointer[func([]raftpb.Update)]](h.engine, "progress", "beforeSave").Store(&before)
	}
	f.open(cfg)
	eventually(t, "the new term is saved", saved.Load)
	require.NotZero(t, proposed.Load())
	require.Zero(t, early.Load())
	f.enqueue(f.hosts[1], shard)
	f.equal(shard, 1, 2)
}
