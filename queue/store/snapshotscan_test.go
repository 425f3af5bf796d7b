package store

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestScanSeesOneMomentAndKeepsNoMemTable(t *testing.T) {
	s := openGrown(t, vfs.NewMem(), "db", 8<<20)
	h := shard(t, s, 1)
	var want []string
	for i := range 40 {
		size := []int{0, 10, 300 << 10, scanPageBytes + 1}[i%4]
		put(t, h, fmt.Sprintf("k%02d", i), strings.Repeat("v", size))
		want = append(want, fmt.Sprintf("k%02d %d", i, size))
	}
	snapshot := h.Snapshot()
	defer func() { require.NoError(t, snapshot.Close()) }()

	var got []string
	require.NoError(t, snapshot.Scan([]byte("k01"), func(key, value []byte) error {
		require.Empty(t, strings.Trim(string(value), "v"))
		got = append(got, fmt.Sprintf("%s %d", key, len(value)))
		put(t, h, "k39", "changed")
		put(t, h, "k40", "added")
		s.Sync()
		return nil
	}))
	require.Equal(t, want[1:], got)

	// Scans that wait have each begun in another memtable.
	var nest func(depth int) error
	nest = func(depth int) error {
		if depth == 0 {
			require.LessOrEqual(t, s.Metrics().MemTable.ZombieCount, int64(2))
			return io.EOF
		}
		put(t, h, "a", "in the memtable")
		inner := h.Snapshot()
		defer func() { require.NoError(t, inner.Close()) }()
		return inner.Each(func(_, _ []byte) error {
			s.Sync()
			return nest(depth - 1)
		})
	}
	require.ErrorIs(t, nest(8), io.EOF)
}
