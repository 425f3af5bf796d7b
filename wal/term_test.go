package wal

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"unsafe"

	"github.com/lni/dragonboat/v4/raftpb"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
)

// sameTerms compares EntryTerm with the entries that the log has returned.
func sameTerms(l *Log, k replicaKey, ents []raftpb.Entry) error {
	for i := range ents {
		if term, err := l.EntryTerm(k.shardID, k.replicaID, ents[i].Index); err != nil || term != ents[i].Term {
			return fmt.Errorf("%v: entry %d has term %d, and EntryTerm says %d, %w",
				k, ents[i].Index, ents[i].Term, term, err)
		}
	}
	return nil
}

func TestEntryTermReadsARecordAtMostOnce(t *testing.T) {
	t.Parallel()
	require.LessOrEqual(t, unsafe.Sizeof(span{}), uintptr(spanBytes))
	fs, o := newCrashFS(), testOptions(1<<20)
	l, err := openFS(o, fs)
	require.NoError(t, err)
	saveTerms := func(first uint64, terms ...uint64) {
		update := raftpb.Update{ShardID: 1, ReplicaID: 1, State: raftpb.State{Term: terms[len(terms)-1]}}
		for i, term := range terms {
			entry := raftpb.Entry{Index: first + uint64(i), Term: term, Cmd: []byte("body")}
			update.EntriesToSave = append(update.EntriesToSave, entry)
		}
		require.NoError(t, l.SaveRaftState([]raftpb.Update{update}, 1))
	}
	// readsFor checks the terms of the indexes from 1 on, and returns how many records that has read.
	readsFor := func(want ...uint64) float64 {
		reads := func() float64 {
			var hits, misses dto.Metric
			require.NoError(t, errors.Join(l.metrics.cacheHits.Write(&hits), l.metrics.cacheMisses.Write(&misses)))
			return hits.GetCounter().GetValue() + misses.GetCounter().GetValue()
		}
		before := reads()
		for i, term := range want {
			got, err := l.EntryTerm(1, 1, uint64(i+1))
			require.NoError(t, err)
			require.Equal(t, term, got, "entry %d", i+1)
		}
		return reads() - before
	}

	saveTerms(1, 2, 2)
	saveTerms(3, 3, 3, 3)
	require.Zero(t, readsFor(2, 2, 3, 3, 3, 0))
	saveTerms(4, 5)
	require.Zero(t, readsFor(2, 2, 3, 5, 0), "a new leader has replaced two entries")

	require.NoError(t, l.Close())
	_, err = l.EntryTerm(1, 1, 1)
	require.ErrorIs(t, err, ErrClosed)
	l, err = openFS(o, fs)
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	require.EqualValues(t, 3, readsFor(2, 2, 3, 5, 0))
	require.Zero(t, readsFor(2, 2, 3, 5, 0))

	saveTerms(5, 6, 7)
	saveTerms(7, math.MaxUint32+8)
	require.NoError(t, l.RemoveEntriesTo(1, 1, 1))
	require.EqualValues(t, 3, readsFor(0, 2, 3, 5, 6, 7, math.MaxUint32+8))
}
