package datadir

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// stalledDisk never syncs.
type stalledDisk struct{ appendFile }

func (stalledDisk) Sync() error { return nil }

// openUnsynced opens a journal without the cost of its syncs.
func openUnsynced(t *testing.T, dir string) *Journal {
	t.Helper()
	j, err := OpenJournal(dir, false)
	require.NoError(t, err)
	j.f = stalledDisk{j.f}
	t.Cleanup(func() { require.NoError(t, j.Close()) })
	return j
}

func startReplicas(t *testing.T, j *Journal, n int) {
	t.Helper()
	for shard := range uint64(n) {
		key := ReplicaKey{shard + 1, 1}
		require.NoError(t, j.Record(key, StepBorn, 99))
		require.NoError(t, j.Record(key, StepStarting, 0))
		require.NoError(t, j.Record(key, StepStarted, 0))
	}
}

func contentOf(t *testing.T, j *Journal) []byte {
	t.Helper()
	b, err := os.ReadFile(j.path)
	require.NoError(t, err)
	return b
}

func loadJournal(b []byte) (*Journal, error) {
	j := &Journal{replicas: make(map[ReplicaKey]ReplicaRecord)}
	return j, j.load(journalFile, b)
}

// withZeros returns b with zeros from an offset to the end of its sector.
func withZeros(b []byte, at int) []byte {
	b = bytes.Clone(b)
	clear(b[at:min(len(b), at/512*512+512)])
	return b
}

// A power loss leaves any subset of the sectors behind the last sync, and a sector may lack only its newest records.
func TestJournalAfterAPowerLoss(t *testing.T) {
	for _, started := range []int{0, 1, 5, 6, 12, 47} {
		j := openUnsynced(t, t.TempDir())
		startReplicas(t, j, started)
		synced := len(contentOf(t, j))
		// The callers with durable steps share one sync, which never ends.
		steps := []Step{StepStarting, StepUp, StepBorn, StepStarted, StepStarting, StepRemoving, StepLost}
		for i := range 100 {
			before := j.synced.Load()
			require.NoError(t, j.Record(ReplicaKey{uint64(1000 + i), 1}, steps[i%len(steps)], 99))
			j.synced.Store(before)
		}
		whole := contentOf(t, j)
		check := func(b []byte, what string) {
			got, err := loadJournal(b)
			require.NoError(t, err, "%d started, %s", started, what)
			for shard := range uint64(started) {
				if r := got.Get(ReplicaKey{shard + 1, 1}); r != (ReplicaRecord{Nonce: 99, Begun: true}) {
					t.Fatalf("%d started, %s: shard %d is %+v", started, what, shard+1, r)
				}
			}
		}
		first := synced / 512
		sectors := (len(whole)-1)/512 - first + 1
		for lost := range 1 << sectors {
			b := whole
			for i := range sectors {
				if lost&(1<<i) != 0 {
					b = withZeros(b, max(synced, (first+i)*512))
				}
			}
			for i := range sectors {
				size := min(len(b), (first+i+1)*512)
				check(b[:size], fmt.Sprintf("sectors %b lost, size %d", lost, size))
			}
		}
		for at := synced; at < len(whole); at += journalRecordBytes {
			check(withZeros(whole, at), fmt.Sprintf("zeros from %d", at))
		}

		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, journalFile), withZeros(whole, synced), 0o600))
		require.True(t, openUnsynced(t, dir).Get(ReplicaKey{1097, 1}).Lost, "a record behind the zeros counts")
	}
}

func TestJournalRefusesDamageToSyncedRecords(t *testing.T) {
	dir := t.TempDir()
	j := openUnsynced(t, dir)
	startReplicas(t, j, 40)
	for range 300 {
		require.NoError(t, j.Record(ReplicaKey{1, 1}, StepUp, 0))
	}
	files := map[string][]byte{"appended": contentOf(t, j)[:len(journalMagic)+140*journalRecordBytes]}
	require.NoError(t, j.Shorten())
	files["shortened"] = contentOf(t, j)
	files["rewritten at a start"] = contentOf(t, openUnsynced(t, dir))
	for name, whole := range files {
		synced := min(len(whole), len(journalMagic)+120*journalRecordBytes)
		for at := len(journalMagic); at < len(whole)-journalRecordBytes; at++ {
			b := bytes.Clone(whole)
			b[at] ^= 0x10
			_, err := loadJournal(b)
			require.ErrorContains(t, err, "does not match its checksum", "%s, a bit at %d", name, at)
			if b = withZeros(whole, at); at < synced-journalRecordBytes && !bytes.Equal(b, whole) {
				_, err = loadJournal(b)
				require.ErrorContains(t, err, "does not match its checksum", "%s, zeros from %d", name, at)
			}
		}
	}
}

// An older version repeats the nonce in all records of a rewritten file, and appends records with 0.
func TestJournalOfAnOlderVersion(t *testing.T) {
	const nonce = 1<<63 | 1
	b := bytes.Clone(journalMagic)
	for shard := range uint64(20) {
		b = appendJournalRecord(b, ReplicaKey{shard, 1}, StepBorn, nonce)
		b = appendJournalRecord(b, ReplicaKey{shard, 1}, StepStarted, nonce)
	}
	rewritten := len(b)
	for range 40 {
		b = appendJournalRecord(b, ReplicaKey{1, 1}, StepUp, 0)
	}
	j, err := loadJournal(withZeros(b, rewritten))
	require.NoError(t, err)
	require.Len(t, j.Begun(), 20)
	_, err = loadJournal(withZeros(b, 512))
	require.ErrorContains(t, err, "offset 501")
}

func TestJournalBytes(t *testing.T) {
	dir := t.TempDir()
	startReplicas(t, openUnsynced(t, dir), 1)
	j := openUnsynced(t, dir)
	require.NoError(t, j.Record(ReplicaKey{1, 1}, StepLost, 0))
	require.NoError(t, j.Record(ReplicaKey{1, 1}, StepUp, 0))
	require.Equal(t, "54515245504c0001"+
		"01"+"0000000000000001"+"0000000000000001"+"0000000000000063"+"eac91e9c"+
		"03"+"0000000000000001"+"0000000000000001"+"0000000000000084"+"815a4557"+
		"06"+"0000000000000001"+"0000000000000001"+"0000000000000084"+"17bda0be"+
		"07"+"0000000000000001"+"0000000000000001"+"00000000000000be"+"62880aaa",
		hex.EncodeToString(contentOf(t, j)))
}
