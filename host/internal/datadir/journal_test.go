package datadir

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestJournal(t *testing.T) {
	dir := t.TempDir()
	a, b := ReplicaKey{7, 1}, ReplicaKey{8, 2}
	reopen := func(j *Journal, panicked bool) *Journal {
		t.Helper()
		if j != nil {
			require.NoError(t, j.Close())
		}
		j, err := OpenJournal(dir, panicked)
		require.NoError(t, err)
		return j
	}
	record := func(j *Journal, key ReplicaKey, steps ...Step) {
		t.Helper()
		for _, s := range steps {
			require.NoError(t, j.Record(key, s, 99))
		}
	}
	j := reopen(nil, false)
	record(j, a, StepBorn, StepStarting, StepStarted)
	record(j, b, StepBorn)
	j = reopen(j, true)
	require.Equal(t, ReplicaRecord{Nonce: 99, Begun: true}, j.Get(a))
	require.Equal(t, ReplicaRecord{Nonce: 99}, j.Get(b))
	require.Zero(t, j.Get(ReplicaKey{9, 9}))

	// Only a start that panics counts, and a good one takes it back.
	record(j, a, StepStarting)
	j = reopen(j, false)
	require.Zero(t, j.Get(a).Starts, "killed, not panicked")
	record(j, a, StepStarting)
	j = reopen(j, true)
	record(j, a, StepStarting)
	j = reopen(j, true)
	require.Equal(t, 2, j.Get(a).Starts)
	j = reopen(j, false)
	require.Equal(t, 2, j.Get(a).Starts, "it was not being started this time")
	record(j, a, StepStarting, StepUp)
	j = reopen(j, true)
	require.Zero(t, j.Get(a).Starts)

	record(j, a, StepRemoving, StepRemoved)
	record(j, b, StepLost)
	j = reopen(j, false)
	require.True(t, j.Get(a).Removing && j.Get(a).Removed)
	require.True(t, j.Get(b).Lost)

	// A torn tail is cut; a damaged record with a whole one behind it is corruption.
	require.NoError(t, j.Close())
	path := filepath.Join(dir, journalFile)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for cut := 1; cut < journalRecordBytes; cut++ {
		require.NoError(t, os.WriteFile(path, whole[:len(whole)-cut], 0o640))
		j, err = OpenJournal(dir, false)
		require.NoError(t, err)
		require.NoError(t, j.Close())
	}
	bad := append([]byte(nil), whole...)
	bad[len(journalMagic)+3] ^= 1
	require.NoError(t, os.WriteFile(path, bad, 0o640))
	_, err = OpenJournal(dir, false)
	require.ErrorContains(t, err, fmt.Sprintf("offset %d", len(journalMagic)))
	require.NoError(t, os.WriteFile(path, []byte("something else"), 0o640))
	_, err = OpenJournal(dir, false)
	require.ErrorContains(t, err, "is not a journal")
	require.EqualValues(t, 29, journalRecordBytes, "part of the format")
	require.EqualValues(t, 1, binary.BigEndian.Uint16(journalMagic[6:]), "version 1")
}

// fullDisk takes so many bytes more.
type fullDisk struct {
	appendFile
	room int
}

func (d *fullDisk) Write(b []byte) (int, error) {
	n, err := d.appendFile.Write(b[:min(len(b), d.room)])
	if d.room -= n; err == nil && n < len(b) {
		err = unix.ENOSPC
	}
	return n, err
}

// A record of which a full disk took a part does not make those behind it unreadable.
func TestJournalOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	j, err := OpenJournal(dir, false)
	require.NoError(t, err)
	a, b := ReplicaKey{1, 1}, ReplicaKey{2, 1}
	disk := &fullDisk{j.f, journalRecordBytes + 7}
	j.f = disk
	require.NoError(t, j.Record(a, StepBorn, 5))
	require.ErrorIs(t, j.Record(b, StepBorn, 6), unix.ENOSPC)
	require.Zero(t, j.Get(b))
	disk.room = 1 << 20
	require.NoError(t, j.Record(a, StepStarted, 0))
	require.NoError(t, j.Record(b, StepBorn, 7))
	require.NoError(t, j.Close())
	j, err = OpenJournal(dir, false)
	require.NoError(t, err)
	require.Equal(t, ReplicaRecord{Nonce: 5, Begun: true}, j.Get(a))
	require.Equal(t, ReplicaRecord{Nonce: 7}, j.Get(b))
	require.NoError(t, j.Close())
}

func TestJournalShortensWhileOpen(t *testing.T) {
	dir := t.TempDir()
	j, err := OpenJournal(dir, false)
	require.NoError(t, err)
	stays, later := ReplicaKey{1, 1}, ReplicaKey{2, 1}
	for _, s := range []Step{StepBorn, StepStarted, StepStarting} {
		require.NoError(t, j.Record(stays, s, 7))
	}
	for shard := uint64(10); shard < 200; shard++ {
		require.NoError(t, j.Record(ReplicaKey{shard, 1}, StepUp, 0))
	}
	for _, key := range j.Without(func(uint64) bool { return true }) {
		j.Forget(key)
	}
	require.NoError(t, j.Shorten())
	require.NoError(t, j.Record(later, StepBorn, 8))
	require.NoError(t, j.Close())
	info, err := os.Stat(filepath.Join(dir, journalFile))
	require.NoError(t, err)
	require.EqualValues(t, len(journalMagic)+4*journalRecordBytes, info.Size())

	j, err = OpenJournal(dir, true)
	require.NoError(t, err)
	want := map[ReplicaKey]ReplicaRecord{stays: {Nonce: 7, Begun: true, Starts: 1}, later: {Nonce: 8}}
	require.Equal(t, want, j.replicas)
	require.NoError(t, j.Close())
}

// A claim that the journal knows only as begun must not succeed again after the log is lost.
func TestLoseAllChangesOpenClaims(t *testing.T) {
	j, err := OpenJournal(t.TempDir(), false)
	require.NoError(t, err)
	defer j.Close()
	started, claimed := ReplicaKey{2, 1}, ReplicaKey{3, 1}
	require.NoError(t, j.Record(started, StepStarted, 0))
	require.NoError(t, j.Record(claimed, StepBorn, 98))
	require.NoError(t, j.LoseAll())
	require.True(t, j.Get(started).Lost)
	require.False(t, j.Get(claimed).Lost, "the catalog may not know of the claim")
	require.NotContains(t, []uint64{0, 98}, j.Get(claimed).Nonce)
}
