package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func (l *lagging) id(hostID uint64) queue.ReplicaID {
	return queue.ReplicaID(l.hosts[hostID].roster.Present(l.shard).Replica)
}

// everywhere waits until a condition holds at every running host.
func (l *lagging) everywhere(what string, holds func(*RaftHost) bool) {
	l.t.Helper()
	for _, h := range l.hosts {
		eventually(l.t, what, func() bool { return holds(h) })
	}
}

func (l *lagging) quarantine(hostID uint64, heal bool) queue.ReplicaID {
	l.t.Helper()
	id := l.id(hostID)
	require.NoError(l.t, l.hosts[hostID].Quarantine(l.shard, id, 7, "outvoted", heal))
	if !heal {
		require.True(l.t, l.hosts[hostID].Withheld(l.shard, hostID))
		l.everywhere("the quarantine is known", func(h *RaftHost) bool { return h.Standing(l.shard, id).Quarantined })
	}
	return id
}

func (l *lagging) awaitLeaderAt(hostID uint64) {
	l.t.Helper()
	l.everywhere("the right host leads", func(h *RaftHost) bool {
		_, at, _, _ := h.Leader(l.shard)
		return at == hostID
	})
}

func (l *lagging) awaitBlocked(why string) {
	l.t.Helper()
	l.everywhere("the move is blocked", func(h *RaftHost) bool {
		return slices.ContainsFunc(h.Planned(), func(m catalog.Planned) bool {
			return m.Shard == l.shard && m.Why == why && !m.Possible() && m.Reason != ""
		})
	})
}

func TestQuarantineLastsUntilTheHeal(t *testing.T) {
	fleettest.Run(t, testQuarantineLastsUntilTheHeal)
}

func testQuarantineLastsUntilTheHeal(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var disks fakeDisks
	f.tune = disks.tune
	l := startLagging(f, 2)
	wrong, sound := l.writer.HostID(), l.follower
	require.Equal(t, code.NotReplica, f.refusedCode(l.writer.Quarantine(l.shard, l.id(sound), 7, "", true)))
	require.Equal(t, code.NotReplica,
		f.refusedCode(l.writer.Quarantine(catalog.ShardID, queue.ReplicaID(sound), 7, "", true)))

	// The disk takes no mark at first.
	dataDir := l.writer.cfg.DataDir
	dir := filepath.Join(dataDir, "quarantine")
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	disks.small.Store(wrong)
	id := l.quarantine(wrong, false)
	key := datadir.ReplicaKey{Shard: l.shard, Replica: uint64(id)}
	l.awaitLeaderAt(sound)
	require.NoError(t, os.Remove(dir))
	want := Standing{Quarantined: true, Index: 7, Reason: "outvoted"}
	eventually(t, "the mark is written", func() bool { return storage.ReadStanding(dataDir, key) == want })
	require.NoError(t, l.writer.SaveEvidence(l.shard, id, []byte("keys")))
	require.Equal(t, code.StorageHighWatermark, f.refusedCode(l.writer.SaveEvidence(l.shard, id, make([]byte, 2<<20))))
	disks.small.Store(0)
	require.NoError(t, l.writer.Dispute(l.shard, id, 8, id))
	require.NoError(t, l.writer.EndDispute(l.shard))

	h := f.hosts[sound]
	index := f.enqueue(h, l.shard).Index
	f.equal(l.shard, 1, 2)
	require.Equal(t, 1, h.AwaitCopies(within(t, patience), l.shard, index))
	require.Equal(t, 1, h.InSync(l.shard))
	require.Equal(t, code.InvalidArgument, f.refusedCode(h.TransferLeader(within(t, patience), l.shard, id)))
	eventually(t, "the sound replica is needed", func() bool {
		return f.refusedCode(h.Rebuild(within(t, patience), l.shard, sound)) == code.ReplicaNeeded
	})

	// A catalog leader of an older version would begin that rebuild.
	kept := l.id(sound)
	f.change(&catalog.Reseat{Shard: l.shard, From: kept, ToHost: sound})
	eventually(t, "the rebuild is given up", func() bool {
		v, err := h.ReadCatalog(within(t, patience))
		return err == nil && len(v.Moves()) == 0
	})
	require.Equal(t, kept, l.id(sound))

	f.stop(sound)
	f.stop(wrong)
	f.beforeStart = func(h *RaftHost) { require.Equal(t, want, h.Standing(l.shard, id)) }
	f.start(wrong)
	f.beforeStart = nil
	l.quarantine(wrong, true)
	l.everywhere("the shard is halted", func(h *RaftHost) bool { return h.Halted(l.shard) })
	l.awaitBlocked("quarantined")
	require.Empty(t, (&peerBackend{h: f.hosts[wrong]}).Damaged())

	f.start(sound)
	f.rebuilt(l.shard, wrong, id)
	f.equal(l.shard, 1, 2)
	ofReplica := filepath.Join(dir, fmt.Sprintf("%d-%d", key.Shard, key.Replica))
	require.FileExists(t, filepath.Join(ofReplica, "evidence.json"))
	require.NoFileExists(t, filepath.Join(ofReplica, "mark.json"))
	l.everywhere("the standing is gone", func(h *RaftHost) bool { return h.standings.Of(l.shard) == nil })
	eventually(t, "two data copies", func() bool { return f.leader(l.shard).InSync(l.shard) == 2 })
	evidence, err := f.hosts[wrong].Evidence(l.shard)
	require.NoError(t, err)
	require.Equal(t, "keys", string(evidence))

	f.change(&catalog.DeleteQueue{OperationID: 2, Name: "lagging"})
	eventually(t, "the evidence goes with the queue", func() bool {
		found, _ := datadir.Exists(ofReplica)
		return !found
	})
}

func TestTwoQuarantinedOfThreeHeal(t *testing.T) { fleettest.Run(t, testTwoQuarantinedOfThreeHeal) }

func testTwoQuarantinedOfThreeHeal(t *testing.T) {
	f := newTestFleet(t, 3, 0)
	l := startLagging(f, 3)
	copies := func() int {
		h := f.leader(l.shard)
		return h.AwaitCopies(within(t, patience), l.shard, f.enqueue(h, l.shard).Index)
	}
	first := l.quarantine(1, false)
	eventually(t, "two sound copies", func() bool { return f.leader(l.shard).InSync(l.shard) == 2 && copies() == 2 })
	second := l.quarantine(2, false)
	l.awaitLeaderAt(3)
	eventually(t, "one sound copy", func() bool { return f.hosts[3].InSync(l.shard) == 1 && copies() == 1 })

	kept := l.id(3)
	l.quarantine(1, true)
	l.quarantine(2, true)
	f.rebuilt(l.shard, 1, first)
	f.rebuilt(l.shard, 2, second)
	require.Equal(t, kept, l.id(3))
	f.equal(l.shard, 1, 3)
	f.equal(l.shard, 2, 3)
}

func TestQuarantinedLeaderSendsNoState(t *testing.T) {
	fleettest.Run(t, testQuarantinedLeaderSendsNoState)
}

func testQuarantinedLeaderSendsNoState(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var installs atomic.Int64
	f.tune = func(c *Config) {
		c.SnapshotEntries = 20
		c.OnInstalled = func(uint64) { installs.Add(1) }
	}
	l := startLagging(f, 2)
	l.stop(l.follower)
	l.outrunLog()
	id := l.quarantine(l.writer.HostID(), true)
	l.start(l.follower)
	l.everywhere("the sound replica cannot catch up", func(h *RaftHost) bool {
		return h.standings.Of(l.shard).Of(id).Stranded && h.Halted(l.shard)
	})
	l.awaitBlocked("quarantined")
	require.Zero(t, installs.Load())

	require.NoError(t, l.writer.Release(l.shard))
	l.awaitCaughtUp()
	l.everywhere("the shard goes on", func(h *RaftHost) bool { return !h.Halted(l.shard) })
	require.Zero(t, storage.ReadStanding(l.writer.cfg.DataDir, datadir.ReplicaKey{Shard: l.shard, Replica: uint64(id)}))
}

func TestDisputeWaitsForTheOperator(t *testing.T) {
	fleettest.Run(t, testDisputeWaitsForTheOperator)
}

func testDisputeWaitsForTheOperator(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	var installs atomic.Int64
	f.tune = func(c *Config) { c.OnInstalled = func(uint64) { installs.Add(1) } }
	l := startLagging(f, 2)
	serving, other := l.follower, l.writer.HostID()
	ids := map[uint64]queue.ReplicaID{serving: l.id(serving), other: l.id(other)}
	for hostID, id := range ids {
		require.NoError(t, f.hosts[hostID].Dispute(l.shard, id, 7, ids[serving]))
	}
	gathered := func(at, not uint64) {
		t.Helper()
		l.everywhere("one side serves", func(h *RaftHost) bool {
			return !h.Withheld(l.shard, at) && h.Withheld(l.shard, not)
		})
		l.awaitLeaderAt(at)
	}
	gathered(serving, other)
	f.stop(serving)
	l.everywhere("the other side serves", func(h *RaftHost) bool { return !h.Withheld(l.shard, other) })
	f.start(serving)
	require.True(t, f.hosts[serving].Standing(l.shard, ids[serving]).Disputed)
	gathered(serving, other)

	h := f.hosts[other]
	for hostID, id := range ids {
		m := h.Vet(catalog.Planned{Shard: l.shard, From: id, FromHost: hostID, ToHost: 4, Why: "balance"})
		require.False(t, m.Possible())
		require.Contains(t, m.Reason, "tierq shard rebuild")
		require.NotNil(t, h.standings.Forbids(catalog.Move{Shard: l.shard, From: id, To: 4, Step: catalog.MoveLeave}))
	}

	eventually(t, "the rebuild begins", func() bool { return h.Rebuild(within(t, patience), l.shard, serving) == nil })
	f.rebuilt(l.shard, serving, ids[serving])
	gathered(other, serving)
	eventually(t, "the new replica is a copy of the kept side", func() bool { return installs.Load() > 0 })
	f.equal(l.shard, 1, 2)
	require.NoError(t, h.EndDispute(l.shard))
	l.everywhere("both serve", func(h *RaftHost) bool { return !h.Withheld(l.shard, 1) && !h.Withheld(l.shard, 2) })
}

func TestDisputedSideBehindTheLogCatchesUp(t *testing.T) {
	fleettest.Run(t, testDisputedSideBehindTheLogCatchesUp)
}

func testDisputedSideBehindTheLogCatchesUp(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.tune = func(c *Config) { c.SnapshotEntries = 20 }
	l := startLagging(f, 2)
	for _, hostID := range []uint64{1, 2} {
		require.NoError(t, f.hosts[hostID].Dispute(l.shard, l.id(hostID), 7, l.id(l.writer.HostID())))
	}
	away := l.id(l.follower)
	l.stop(l.follower)
	require.NoError(t, l.writer.Dispute(l.shard, l.id(l.writer.HostID()), 8, away))
	l.outrunLog()
	l.start(l.follower)
	l.awaitCaughtUp()
	l.awaitLeaderAt(l.follower)
}
