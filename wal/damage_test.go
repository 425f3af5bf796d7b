package wal

import (
	"bytes"
	"encoding/binary"
	"math/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

func saveEntry(l *Log, index uint64) error {
	entries := []raftpb.Entry{{Index: index, Term: 1, Cmd: bytes.Repeat([]byte{1}, 60_000)}}
	return l.SaveRaftState([]raftpb.Update{{ShardID: 1, ReplicaID: 1, EntriesToSave: entries}}, 1)
}

// Other hosts take a lower batch number for an older copy, so no power loss may lower a number that was told.
func TestLastBatchSurvivesPowerLoss(t *testing.T) {
	rng := rand.New(rand.NewSource(1))
	o := testOptions(1 << 20)
	for offAt := 1; offAt < 150; offAt += 2 {
		fs := newCrashFS().kill(offAt)
		var told uint64
		if l, err := openFS(o, fs); err == nil {
			for i := uint64(1); saveEntry(l, i) == nil; i++ {
				require.Greater(t, l.LastBatch(), told)
				told = l.LastBatch()
			}
			told = l.LastBatch()
			_ = l.Close() // The power is off.
		}
		l, err := openFS(o, fs.crash(rng))
		require.NoError(t, err)
		require.GreaterOrEqual(t, l.LastBatch(), told, "power off at step %d", offAt)
		require.NoError(t, l.Close())
	}
}

func TestSetAside(t *testing.T) {
	o := Options{Dir: t.TempDir(), HostID: 1}
	l, err := Open(o)
	require.NoError(t, err)
	require.NoError(t, saveEntry(l, 1))
	require.NoError(t, l.Close())
	now := time.Unix(5, 6)
	aside, err := SetAside(o.Dir, now)
	require.NoError(t, err)
	found, err := Exists(o.Dir)
	require.NoError(t, err)
	require.False(t, found)
	kept, err := Stats(aside)
	require.NoError(t, err)
	require.EqualValues(t, 1, kept.Replicas[0].Last)

	l, err = Open(o)
	require.NoError(t, err)
	require.Zero(t, l.LastBatch())
	require.NoError(t, l.Close())
	asides, err := Asides(o.Dir)
	require.NoError(t, err)
	require.Equal(t, map[string]time.Time{aside: now}, asides)
}

// A host sets a damaged log aside, but not a whole log that it merely cannot use.
func TestForeignIsNotDamaged(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(page []byte)
		foreign bool
	}{
		"another host":      {func(b []byte) { b[24]++; binary.LittleEndian.PutUint32(b[12:], pageCRC(b)) }, true},
		"a newer format":    {func(b []byte) { b[8]++; binary.LittleEndian.PutUint32(b[12:], pageCRC(b)) }, true},
		"a damaged host":    {func(b []byte) { b[24]++ }, false},
		"a damaged version": {func(b []byte) { b[8]++ }, false},
	} {
		dir := t.TempDir()
		content := make([]byte, 2*pageBytes)
		copy(content, segmentHeader{seq: 1, hostID: 1, size: 2 * pageBytes}.encode())
		c.change(content[:pageBytes])
		require.NoError(t, os.WriteFile(filepath.Join(dir, segmentName(1)), content, 0o600))
		_, err := Open(Options{Dir: dir, HostID: 1})
		var corrupt *CorruptionError
		require.ErrorAs(t, err, &corrupt, name)
		require.Equal(t, c.foreign, corrupt.Foreign, name)
	}
}
