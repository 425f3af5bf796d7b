package wal

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// scarceFS has a descriptor for every fifth call only, once scarce is set.
type scarceFS struct {
	fileSystem
	scarce atomic.Bool
	calls  atomic.Int64
}

func (fs *scarceFS) take(name string) error {
	if fs.scarce.Load() && fs.calls.Add(1)%5 != 0 {
		return &os.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	return nil
}

func (fs *scarceFS) Create(name string) (file, error) {
	if err := fs.take(name); err != nil {
		return nil, err
	}
	return fs.fileSystem.Create(name)
}

func (fs *scarceFS) SyncDir(dir string) error {
	if err := fs.take(dir); err != nil {
		return err
	}
	return fs.fileSystem.SyncDir(dir)
}

func TestLogWaitsForAFileDescriptor(t *testing.T) {
	fs := &scarceFS{fileSystem: newCrashFS()}
	l, err := openFS(testOptions(1<<20), fs)
	require.NoError(t, err)
	fs.scarce.Store(true)
	for i := uint64(1); i <= 10; i++ {
		save(t, l, 1, i, 1, 100_000)
	}
	require.NoError(t, l.Close())
	require.Positive(t, fs.calls.Load())

	l, err = openFS(testOptions(1<<20), fs.fileSystem)
	require.NoError(t, err)
	entries, _, err := l.IterateEntries(nil, 0, 1, 1, 1, 11, noLimit)
	require.NoError(t, err)
	require.Len(t, entries, 10)
	require.NoError(t, l.Close())
}

func TestNewSegmentsLeaveMostOfTheFreeSpace(t *testing.T) {
	fs := newCrashFS()
	fs.free = 4 << 20
	l, err := openFS(testOptions(64<<20), fs)
	require.NoError(t, err)
	for i := uint64(1); i <= 40; i++ {
		save(t, l, 1, i, 1, 100_000)
	}
	l.mu.Lock()
	size := l.active.h.size
	l.mu.Unlock()
	require.EqualValues(t, 512<<10, size)
	save(t, l, 1, 41, 1, 1<<20) // A save still gets the room that it needs.
	require.NoError(t, l.Close())
}

func TestNewSegmentsMakeNoNewSeries(t *testing.T) {
	registry := prometheus.NewRegistry()
	o := testOptions(1 << 20)
	o.Registerer = registry
	l, err := openFS(o, newCrashFS())
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	ratios := func() map[string]float64 {
		families, err := registry.Gather()
		require.NoError(t, err)
		out := map[string]float64{}
		for _, f := range families {
			for _, m := range f.Metric {
				if f.GetName() == "tierq_wal_segment_live_ratio" {
					out[m.Label[0].GetValue()] = m.Gauge.GetValue()
				}
			}
		}
		return out
	}
	before := ratios()
	for i := uint64(1); i <= 60; i++ {
		save(t, l, 1, i, 1, 100_000)
	}
	after := ratios()
	for label := range after {
		require.Contains(t, before, label)
	}
	require.Greater(t, after["all"], 0.5)
}
