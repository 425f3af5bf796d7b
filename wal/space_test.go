package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestUnusedSparesAreRemoved(t *testing.T) {
	fs := newCrashFS()
	l := &Log{fs: fs, logger: zap.NewNop()}
	require.NoError(t, fs.MkdirAll("/log"))
	for name, age := range map[string]time.Duration{"old.spare": spareLife, "new.spare": -time.Hour} {
		f, err := fs.Create(pathIn("/log", name))
		require.NoError(t, err)
		require.NoError(t, f.Close())
		l.spares = append(l.spares, spare{path: pathIn("/log", name), size: 1, since: time.Now().Add(-age)})
	}
	for _, step := range []struct {
		lowDisk bool
		left    []string
	}{{false, []string{"new.spare"}}, {true, nil}} {
		l.dropSpares(step.lowDisk)
		names, err := fs.List("/log")
		require.NoError(t, err)
		require.ElementsMatch(t, step.left, names)
		require.EqualValues(t, len(step.left), l.Sizes().FileBytes)
	}
}
