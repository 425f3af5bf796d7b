package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestScansDoNotFillTheCache(t *testing.T) {
	const values, valueBytes = 320, 100 << 10
	s, err := Open("db", Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	defer s.Close()
	h := shard(t, s, 2)
	for i := range values {
		put(t, h, fmt.Sprint(i), strings.Repeat("x", valueBytes))
	}
	s.Sync()
	s.emptyCache()
	read := func(i int) {
		_, ok, err := h.Get(fmt.Append(nil, i))
		require.NoError(t, err)
		require.True(t, ok)
	}
	for i := range values {
		end := h.Scan()
		read(i)
		end()
		require.LessOrEqual(t, s.cache.Size(), int64(scanCacheBytes+trimStep))
	}
	for i := range values {
		read(i)
	}
	h.Scan()()
	require.Greater(t, s.cache.Size(), int64(values*valueBytes*9/10), "other reads fill the cache as before")
}
