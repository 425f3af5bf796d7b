package wal

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// slowFS makes each sync of a file take delay.
type slowFS struct {
	fileSystem
	delay atomic.Int64
}

func (fs *slowFS) Create(name string) (file, error) {
	f, err := fs.fileSystem.Create(name)
	return slowFile{f, fs}, err
}

func (fs *slowFS) Open(name string) (file, error) {
	f, err := fs.fileSystem.Open(name)
	return slowFile{f, fs}, err
}

type slowFile struct {
	file
	fs *slowFS
}

func (f slowFile) Sync() error {
	time.Sleep(time.Duration(f.fs.delay.Load()))
	return f.file.Sync()
}

func TestSyncTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) { // Sleeps take no real time here.
		fs := &slowFS{fileSystem: newCrashFS()}
		l, err := openFS(testOptions(1<<20), fs)
		require.NoError(t, err)
		defer func() { require.NoError(t, l.Close()) }()
		index := uint64(0)
		saveIn := func(d time.Duration) {
			fs.delay.Store(int64(d))
			index++
			save(t, l, 1, index, 1, 10)
			fs.delay.Store(0)
		}
		after := func(pause, want time.Duration, why string) {
			t.Helper()
			time.Sleep(pause)
			got, ok := l.SyncTime()
			require.Equal(t, want, got, why)
			require.Equal(t, want != 0, ok, why)
		}
		after(time.Minute, 0, "no sync yet")
		saveIn(2 * time.Millisecond)
		after(30*time.Second, 2*time.Millisecond, "one sync")
		saveIn(6 * time.Millisecond)
		after(20*time.Second, 4*time.Millisecond, "the mean of two")
		after(10*time.Second, 6*time.Millisecond, "the first is a minute old")
		saveIn(10 * time.Millisecond)
		after(0, 8*time.Millisecond, "the first one's slot is used again")

		go saveIn(5 * time.Minute)
		after(hangTime/2, 8*time.Millisecond, "a young batch does not count")
		after(hangTime/2, hangTime, "a sync hangs")
		after(2*time.Minute, 2*time.Minute+hangTime, "no sync has finished for a minute")
		after(3*time.Minute, 5*time.Minute, "the sync has finished")
		after(time.Minute, 0, "the log is idle")
	})
}
