package host

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// awaitSeen waits until all other running hosts remember how far a host's log is now.
func (f *testFleet) awaitSeen(id uint64) {
	f.t.Helper()
	own := f.hosts[id].storage.Lineage.Own(false)
	for other, h := range f.hosts {
		eventually(f.t, "the point is remembered", func() bool {
			seen := h.storage.Lineage.Seen(id)
			return other == id || seen.GetRun() == own.Runs[0].Number && seen.GetBatch() >= own.Batch
		})
	}
}

// refusedStart requires that a host does not open, with the code that stops restarts.
func (f *testFleet) refusedStart(id uint64, text string) {
	f.t.Helper()
	h, err := Open(f.config(id))
	if err == nil {
		require.NoError(f.t, h.Close())
	}
	require.ErrorContains(f.t, err, text)
	require.Equal(f.t, code.HostRefused, f.refusedCode(err))
}

func (f *testFleet) awaitRefusal(id uint64, text string) {
	f.t.Helper()
	select {
	case <-f.hosts[id].Refused():
	case <-time.After(patience):
		f.t.Fatalf("host %d is not refused", id)
	}
	require.ErrorContains(f.t, f.hosts[id].Refusal(), text)
	f.stop(id)
}

// newMistakeFleet starts two full hosts and a witness with one queue that has a message.
func newMistakeFleet(t *testing.T) (f *testFleet, shard uint64) {
	f = newTestFleet(t, 2, 1)
	f.startAll()
	shard = f.create(1, "q", 2, 1).Shards[0]
	f.settled(shard)
	f.settled(catalog.ShardID)
	f.enqueue(f.leader(shard), shard)
	return f, shard
}

// outdate returns a snapshot of a running host, and the directory with which that host stops after more messages.
func (f *testFleet) outdate(id, shard uint64) (older, newest diskImage) {
	f.t.Helper()
	older = takeImage(f.t, f.config(id).DataDir)
	log := f.hosts[id].engine.RaftLog()
	for inImage := log.LastBatch() + 1; log.LastBatch() <= inImage; { // One batch may have been on its way.
		f.enqueue(f.leader(shard), shard)
	}
	leads, _ := f.leader(shard).LogMarks(shard)
	eventually(f.t, "the host knows the message to be committed", func() bool {
		marks, _ := f.hosts[id].LogMarks(shard)
		return marks.Commit >= leads.Last
	})
	f.awaitSeen(id)
	f.stop(id)
	return older, takeImage(f.t, f.config(id).DataDir)
}

// A snapshot of the leader's host comes back. The refusal gives nothing up, so the newest directory still serves. The
// runbook's step then rebuilds every replica, also one that the snapshot has never heard of.
func TestOlderCopyIsRefusedAndRebuilt(t *testing.T) {
	fleettest.Run(t, testOlderCopyIsRefusedAndRebuilt)
}

func testOlderCopyIsRefusedAndRebuilt(t *testing.T) {
	f, shard := newMistakeFleet(t)
	id := f.leader(shard).HostID()
	other, dir := 3-id, f.config(id).DataDir
	had := queue.ReplicaID(f.replicaOn(shard, id))
	older, newest := f.outdate(id, shard)

	older.restore(t, dir)
	f.refusedStart(id, "is outdated")
	require.Contains(t, f.hosts[other].Peers().Refusal(id), "RB-18")

	newest.restore(t, dir)
	f.start(id)
	later := f.create(other, "later", 2, 1).Shards[0]
	f.settled(later)
	f.enqueue(f.leader(shard), shard)
	f.equal(shard, 1, 2)
	require.EqualValues(t, had, f.replicaOn(shard, id))
	eventually(t, "the refusal is over", func() bool { return f.hosts[other].Peers().Refusal(id) == "" })
	hadLater := queue.ReplicaID(f.replicaOn(later, id))

	f.stop(id)
	older.without(datadir.LogDir).without(datadir.StoreDir).restore(t, dir)
	f.start(id)
	f.rebuilt(catalog.ShardID, id, queue.ReplicaID(id))
	f.rebuilt(shard, id, had)
	f.rebuilt(later, id, hadLater)
	f.equal(shard, 1, 2)
	require.Empty(t, f.hosts[id].storage.Lineage.Outdated())
}

// The witness's snapshot starts while no other host runs. The first host that starts has remembered the witness over
// its own restart, and ends it before any election. The verdict then needs no other host.
func TestOlderCopyThatStartsAlone(t *testing.T) { fleettest.Run(t, testOlderCopyThatStartsAlone) }

func testOlderCopyThatStartsAlone(t *testing.T) {
	f, shard := newMistakeFleet(t)
	older, _ := f.outdate(3, shard)
	f.stopAll()
	older.restore(t, f.config(3).DataDir)
	f.start(3)
	h, err := Open(f.config(1))
	require.NoError(t, err)
	require.NoError(t, h.Close())
	f.awaitRefusal(3, "host 1 has seen a later state")
	f.refusedStart(3, "host 1 has seen a later state")
}

// Hosts of an older version remember nothing. The leader's heartbeat is then the evidence, and never reaches the
// engine.
func TestHeartbeatBeyondTheLog(t *testing.T) { fleettest.Run(t, testHeartbeatBeyondTheLog) }

func testHeartbeatBeyondTheLog(t *testing.T) {
	f, shard := newMistakeFleet(t)
	leader := f.leader(shard).HostID()
	id := 3 - leader
	f.stop(id)
	older := takeImage(t, f.config(id).DataDir)
	f.start(id)
	f.outdate(id, shard)
	for _, h := range f.hosts {
		eventually(t, "no report is under way", func() bool { alive, _ := h.Alive(id); return !alive })
		h.storage.Lineage.Forget(func(uint64) bool { return true })
	}
	older.restore(t, f.config(id).DataDir)
	f.start(id)
	f.awaitRefusal(id, "and its log ends at")
	f.refusedStart(id, "and its log ends at")

	f.lose(id, datadir.LogDir)
	f.refusedStart(id, "its folder state is still there")
}

// An empty disk under a known id is refused by the catalog, and must not harm the right directory.
func TestEmptyDiskOutdatesNothing(t *testing.T) { fleettest.Run(t, testEmptyDiskOutdatesNothing) }

func testEmptyDiskOutdatesNothing(t *testing.T) {
	f, shard := newMistakeFleet(t)
	f.awaitSeen(2)
	f.stop(2)
	dir := f.config(2).DataDir
	require.NoError(t, os.Rename(dir, filepath.Join(f.dir, "right")))
	f.start(2)
	empty := f.hosts[2]
	eventually(t, "the empty host reports, and knows the queue", func() bool {
		_, knows := empty.roster.Placement(shard)
		return knows && empty.peers.Answers(1)
	})
	p, _ := empty.roster.Placement(shard)
	require.ErrorContains(t, empty.reconciler.ReconcileShard(within(t, patience), p), "not registered")
	f.awaitRefusal(2, "another data directory")
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(filepath.Join(f.dir, "right"), dir))
	f.start(2)
	f.ready()
	f.awaitSeen(2)
	f.enqueue(f.leader(shard), shard)
	f.equal(shard, 1, 2)
	require.EqualValues(t, 2, f.replicaOn(shard, 2), "the empty host has given nothing up")
}
