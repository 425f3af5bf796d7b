package engine

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

// largeLog has entries of 1 MiB for each shard, and a change of membership at index 2.
type largeLog struct {
	raftio.ILogDB
	body []byte
}

func (largeLog) SaveRaftState([]raftpb.Update, uint64) error { return nil }

func (l largeLog) IterateEntries(list []raftpb.Entry, size, _, _, low, high, maxSize uint64,
) ([]raftpb.Entry, uint64, error) {
	for index := low; index < high && size <= maxSize; index++ {
		e := raftpb.Entry{Index: index, Term: 3, Cmd: l.body}
		if index == 2 {
			e.Type, e.Cmd = raftpb.ConfigChangeEntry, []byte("change")
		}
		list, size = append(list, e), size+uint64(e.SizeUpperLimit())
	}
	return list, size, nil
}

func TestEngineReadsNoBodyForATerm(t *testing.T) {
	log := &bodilessLog{
		ILogDB: largeLog{body: []byte("read")},
		term:   func(_, _, index uint64) (uint64, error) { return map[uint64]uint64{7: 5}[index], nil },
	}
	for index, want := range map[uint64]raftpb.Entry{
		7: {Index: 7, Term: 5},
		8: {Index: 8, Term: 3, Cmd: []byte("read")}, // The index of the log does not know this term.
	} {
		entries, _, err := log.IterateEntries(nil, 0, catalog.FirstQueueShard, 1, index, index+1, termBytes)
		require.NoError(t, err)
		require.Equal(t, []raftpb.Entry{want}, entries)
	}
}

func TestEngineReadsKeepOnlyNeededBodies(t *testing.T) {
	const shard, committed, opened = catalog.FirstQueueShard, 4, 3
	log := &bodilessLog{
		ILogDB:    largeLog{body: make([]byte, 1<<20)},
		committed: func(_, _ uint64) uint64 { return committed },
		opened:    func(_, _ uint64) uint64 { return opened },
	}
	withBodies := func(shard, maxSize uint64) (indexes []uint64, read int) {
		entries, size, err := log.IterateEntries(nil, 0, shard, 1, 1, 100, maxSize)
		require.NoError(t, err)
		require.Greater(t, size, maxSize, "the engine would take the result for a gap")
		for i, e := range entries {
			require.True(t, e.Index == uint64(i+1) && e.Term == 3)
			if len(e.Cmd) == 1<<20 || string(e.Cmd) == "change" {
				indexes = append(indexes, e.Index)
			}
		}
		return indexes, len(entries)
	}
	for _, c := range []struct {
		shard, maxSize uint64
		want           []uint64
	}{
		{shard, offerBytes, []uint64{2, 5}},
		{shard, applyBytes, []uint64{2, 4, 5}},
		{shard, 2 << 20, []uint64{1, 2, 3}},
		{catalog.ShardID, offerBytes, []uint64{1, 2, 3, 4, 5}},
	} {
		got, _ := withBodies(c.shard, c.maxSize)
		require.Equal(t, c.want, got, "%+v", c)
	}

	require.NoError(t, log.SaveRaftState(nil, 1))
	total := 0
	for range 100 {
		_, read := withBodies(shard, offerBytes)
		total += read
	}
	require.Equal(t, 8*5+92, total, "a long pass reads one entry for each further follower")
}
