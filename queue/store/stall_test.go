package store

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// stalledStore writes to a store whose manifest hangs, until resume is called.
func stalledStore(t *testing.T) (s *Store, logs *observer.ObservedLogs, resume func()) {
	var hangs atomic.Bool
	disk := make(chan struct{})
	o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hangs.Load() && strings.Contains(op.Path, "MANIFEST") {
			<-disk
		}
		return nil
	})))
	core, logs := observer.New(zap.InfoLevel)
	o.Logger = zap.New(core).Sugar()
	s, err := Open("state", o)
	require.NoError(t, err)
	h := shard(t, s, 1)
	hangs.Store(true)
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; hangs.Load(); i++ {
			put(t, h, strconv.Itoa(i), strings.Repeat("v", 32<<10))
		}
	})
	resume = sync.OnceFunc(func() { hangs.Store(false); close(disk); writer.Wait() })
	t.Cleanup(func() { resume(); require.NoError(t, s.Close()) })
	return s, logs, resume
}

func TestStallIsLogged(t *testing.T) {
	t.Parallel()
	_, logs, resume := stalledStore(t)
	require.Eventually(t, func() bool { return logs.FilterMessageSnippet("memtable count limit reached").Len() > 0 },
		time.Minute, 10*time.Millisecond)
	resume()
	require.Positive(t, logs.FilterMessageSnippet("the stall is over").Len())
}

func TestFlushWaitsForAFileDescriptor(t *testing.T) {
	var refusals atomic.Int64
	o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && refusals.Add(-1) >= 0 {
			return syscall.EMFILE
		}
		return nil
	})))
	o.OnFatal = func(err error) { t.Error(err) }
	s, err := Open("state", o)
	require.NoError(t, err)
	refusals.Store(3)
	put(t, shard(t, s, 1), "k", "v")
	s.Sync()
	require.Negative(t, refusals.Load())
	require.NoError(t, s.Close())
}
