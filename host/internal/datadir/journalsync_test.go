package datadir

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// heldDisk counts its syncs, and holds each until release is closed.
type heldDisk struct {
	appendFile
	syncs   atomic.Int64
	release chan struct{}
}

func (d *heldDisk) Sync() error {
	d.syncs.Add(1)
	<-d.release
	return d.appendFile.Sync()
}

func openHeld(t *testing.T, dir string) (*Journal, *heldDisk) {
	j, err := OpenJournal(dir, false)
	require.NoError(t, err)
	disk := &heldDisk{appendFile: j.f, release: make(chan struct{})}
	j.f = disk
	return j, disk
}

func TestJournalSharesSyncs(t *testing.T) {
	const births = 20
	j, disk := openHeld(t, t.TempDir())
	size := func() int64 { j.mu.Lock(); defer j.mu.Unlock(); return j.size }
	before := size()
	var all sync.WaitGroup
	errs := make([]error, births)
	for i := range uint64(births) {
		all.Go(func() { errs[i] = j.Record(ReplicaKey{i + 2, 1}, StepBorn, 7) })
		require.Eventually(t, func() bool {
			return disk.syncs.Load() == 1 && size() == before+int64(i+1)*journalRecordBytes
		}, time.Minute, time.Millisecond)
	}
	require.Zero(t, j.Get(ReplicaKey{2, 1}), "a step shows once it is durable")
	require.NoError(t, j.Record(ReplicaKey{99, 1}, StepStarting, 0), "a start does not wait for a sync")
	close(disk.release)
	all.Wait()
	require.EqualValues(t, 2, disk.syncs.Load(), "the first sync has begun before the other writes")
	for i := range uint64(births) {
		require.NoError(t, errs[i])
		require.EqualValues(t, 7, j.Get(ReplicaKey{i + 2, 1}).Nonce)
	}
	require.NoError(t, j.Close())
}

func TestJournalLosesManyWithOneSync(t *testing.T) {
	dir := t.TempDir()
	j, disk := openHeld(t, dir)
	close(disk.release)
	keys := []ReplicaKey{{2, 1}, {3, 1}, {4, 1}}
	for _, key := range keys {
		require.NoError(t, j.Record(key, StepStarted, 0))
	}
	disk.syncs.Store(0)
	require.NoError(t, j.Lose(keys[:2]))
	require.EqualValues(t, 1, disk.syncs.Load())
	require.Equal(t, keys[2:], j.Begun())
	require.NoError(t, j.Close())

	j, err := OpenJournal(dir, false)
	require.NoError(t, err)
	require.ElementsMatch(t, keys[:2], j.Where(func(_ ReplicaKey, r ReplicaRecord) bool { return r.Lost }))
	require.NoError(t, j.Close())
}
