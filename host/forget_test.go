package host

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/internal/fleettest"
)

// traces lists what a host has of shards other than the catalog.
func traces(h *RaftHost) (found []string) {
	note := func(where string, shard uint64) {
		if shard != catalog.ShardID {
			found = append(found, fmt.Sprintf("%s: shard %d", where, shard))
		}
	}
	for _, shard := range h.Catalog().ShardsOf(h.HostID()) {
		note("catalog", shard)
	}
	for _, key := range h.storage.Journal.Where(func(datadir.ReplicaKey, datadir.ReplicaRecord) bool { return true }) {
		note("journal", key.Shard)
	}
	mu := hosttest.Field[sync.RWMutex](h.engine.Registry(), "mu")
	mu.RLock()
	for shard := range *hosttest.Field[map[uint64]map[uint64]uint64](h.engine.Registry(), "replicas") {
		note("registry", shard)
	}
	mu.RUnlock()
	parts, _ := fs.Glob(os.DirFS(string(h.storage.Disk.SnapshotFiles())), "*/*/snapshot-part-*")
	ofCatalog := func(part string) bool { return filepath.Base(part) == "snapshot-part-1" }
	return append(found, slices.DeleteFunc(parts, ofCatalog)...)
}

// TestDeletedQueuesLeaveNothing deletes queues while a host is down, and later gives that host an outdated catalog.
func TestDeletedQueuesLeaveNothing(t *testing.T) { fleettest.Run(t, testDeletedQueuesLeaveNothing) }

func testDeletedQueuesLeaveNothing(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.startAll()
	f.settled(catalog.ShardID)
	queues := []catalog.Queue{f.create(1, "a", 2, 1), f.create(2, "b", 2, 1)}
	for _, q := range queues {
		f.settled(q.Shards[0])
	}
	outdated := catalog.EncodeView(f.hosts[3].Catalog())
	awaitNothing := func() {
		for _, h := range f.hosts {
			eventually(t, "the queues are forgotten", func() bool { return len(traces(h)) == 0 })
		}
	}
	require.NotEmpty(t, traces(f.hosts[3]))
	f.stop(3)
	for _, q := range queues {
		f.change(&catalog.DeleteQueue{OperationID: 5, Name: q.Name, ExpectedID: q.ID})
	}
	f.start(3)
	awaitNothing()

	shard := queues[0].Shards[0]
	receive := f.hosts[2].transport.Receiver.Chunks(func(raftpb.Chunk) bool { return true })
	require.False(t, receive(raftpb.Chunk{ShardID: shard, ReplicaID: 2, From: 1, Index: 9, ChunkCount: 2, FileSize: 1}))

	f.stop(3)
	dir := f.config(3).DataDir
	require.NoError(t, os.WriteFile(filepath.Join(dir, datadir.CatalogFile), outdated, 0o600))
	j, err := datadir.OpenJournal(dir, false)
	require.NoError(t, err)
	for i := range uint64(300) { // as after many more deletions
		require.NoError(t, j.Record(datadir.ReplicaKey{Shard: shard, Replica: 100 + i}, datadir.StepUp, 0))
	}
	for _, key := range j.Without(f.hosts[1].Catalog().Forgotten) {
		j.Forget(key)
	}
	require.NoError(t, j.Shorten())
	require.NoError(t, j.Close())
	j, err = datadir.OpenJournal(dir, false)
	require.NoError(t, err)
	require.Empty(t, j.Without(f.hosts[1].Catalog().Forgotten))
	require.NoError(t, j.Close())
	f.start(3)
	awaitNothing()
	_, runs := f.hosts[3].SelfReplica(shard)
	require.False(t, runs)
}
