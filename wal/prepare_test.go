package wal

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A disk may fail only while the next segment is made ready. The log must go on when it needs that segment.
func TestSegmentIsPreparedAgainAfterAFailure(t *testing.T) {
	for _, failing := range []string{"create", "write", "write remove", "sync", "sync remove", "rename remove"} {
		t.Run(failing, func(t *testing.T) {
			fs := newCrashFS()
			var mended atomic.Bool
			fs.fail = func(op, name string) error {
				if !mended.Load() && strings.Contains(name, "0000000000000002") &&
					slices.Contains(strings.Fields(failing), op) {
					return syscall.EIO
				}
				return nil
			}
			l, err := openFS(testOptions(1<<20), fs)
			require.NoError(t, err)
			require.Eventually(t, func() bool { return len(l.prepared) == 1 }, time.Minute, time.Millisecond)
			mended.Store(true)
			save(t, l, 1, 1, 3, 200<<10)
			require.NoError(t, l.Close())

			l, err = openFS(testOptions(1<<20), fs)
			require.NoError(t, err)
			entries, _, err := l.IterateEntries(nil, 0, 1, 1, 1, 4, noLimit)
			require.NoError(t, err)
			require.Len(t, entries, 3)
			require.NoError(t, l.Close())
		})
	}
}
