package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSaveWritesThroughNoLink(t *testing.T) {
	f := newFleet(t)
	target := filepath.Join(t.TempDir(), "thesis.txt")
	require.NoError(t, os.WriteFile(target, []byte("thesis"), 0o600))
	save := func(dir string, progress Progress) error {
		_, saveErr := Save(t.Context(), f, []string{"orders"}, dir, progress)
		text, err := os.ReadFile(target)
		require.NoError(t, err)
		require.True(t, string(text) == "thesis", "the link's target was overwritten")
		return saveErr
	}
	soft, hard, late := t.TempDir(), t.TempDir(), t.TempDir()
	require.NoError(t, os.Symlink(target, filepath.Join(soft, "orders.0.stream.tmp")))
	require.ErrorContains(t, save(soft, nil), "the link orders.0.stream.tmp")
	require.NoError(t, os.Link(target, filepath.Join(hard, "orders.0.stream.tmp")))
	require.NoError(t, save(hard, nil))
	require.NoError(t, save(late, func(string, int, uint64, uint64) {
		require.NoError(t, os.Symlink(target, filepath.Join(late, "manifest.json.tmp")))
	}))
}
