package datadir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMakeDirectorySyncsEveryNewName(t *testing.T) {
	root := t.TempDir()
	var durable []string
	require.NoError(t, makeDirectory(filepath.Join(root, "a", "b")+"/", func(dir string) error {
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			durable = append(durable, e.Name())
		}
		return err
	}))
	require.Equal(t, []string{"a", "b"}, durable)

	broken := func(string) error { return syscall.EIO }
	require.ErrorIs(t, makeDirectory(filepath.Join(root, "c"), broken), syscall.EIO)
	require.NoError(t, makeDirectory(filepath.Join(root, "a"), broken), "the parent of a mount point need not sync")
}
