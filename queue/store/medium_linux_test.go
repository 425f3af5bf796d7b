package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// BenchmarkScrub also reports which share of its bytes came from the device: 1, although all pages are cached.
func BenchmarkScrub(b *testing.B) {
	s := openRoomy(b, vfs.Default, b.TempDir())
	h := shard(b, s, 1)
	fillShard(b, h, 64<<10)
	require.NoError(b, compactAll(s))
	var before, after unix.Rusage
	read := 0.0
	require.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &before))
	for b.Loop() {
		require.NoError(b, h.Scrub(func(n int) error { read += float64(n); return nil }))
	}
	require.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &after))
	cpu := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	b.ReportMetric(float64(cpu)/1e9/(read/(1<<30)), "CPU-s/GiB")
	b.ReportMetric(float64(after.Inblock-before.Inblock)*512/read, "from-device")
}

// badSectorFS fails every read of the files that it opens.
type badSectorFS struct {
	vfs.FS
	err error
}

type badSectorFile struct {
	vfs.File
	err error
}

func (fs badSectorFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	return badSectorFile{f, fs.err}, err
}

func (f badSectorFile) ReadAt([]byte, int64) (int, error) { return 0, f.err }

func TestOnlyAnUnreadableSectorIsDamage(t *testing.T) {
	fs := vfs.NewMem()
	x := shareTable(t, openRoomy(t, fs, "state"), 1)
	for cause, damage := range map[error]bool{unix.EIO: true, unix.ENOMEM: false} {
		x.opts.FS = badSectorFS{fs, cause} // Pebble keeps the sound file system
		err := shard(t, x.Store, 1).Scrub(nil)
		require.ErrorContains(t, err, cause.Error())
		require.Equal(t, damage, IsDamaged(err))
	}
}
