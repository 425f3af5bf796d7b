//go:build linux

package damage

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/test/internal/rig"
)

// Message changes the last byte of the body of one stored message of a stopped host.
func Message(t *testing.T, h *rig.Host, shard uint64) {
	t.Helper()
	s, err := store.Open(filepath.Join(h.Dir, "state"), store.Options{})
	require.NoError(t, err)
	space, err := s.Shard(shard)
	require.NoError(t, err)
	const kindMessage, sum = 0x02, 4 // queue/FORMAT.md#keys-and-values
	it, err := space.NewIter([]byte{kindMessage}, []byte{kindMessage + 1})
	require.NoError(t, err)
	require.True(t, it.First())
	value, err := it.Value()
	require.NoError(t, err)
	value = bytes.Clone(value)
	value[len(value)-sum-1] ^= 1
	b := space.NewBatch()
	b.Set(bytes.Clone(it.Key()), value)
	require.NoError(t, it.Close())
	require.NoError(t, space.Commit(b))
	require.NoError(t, s.Close())
}
