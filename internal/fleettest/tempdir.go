package fleettest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	memoryDir, dirPrefix = "/dev/shm", "tierq-fleet-"
	// roomBytes lies well above the free space below which a host refuses publishes.
	roomBytes = 3 << 30
)

// useMemoryForFiles moves the temporary directory into memory, if Linux has room there and the user has not set TMPDIR.
// No test here loses power, and the fsyncs of a disk would take most of the time.
func useMemoryForFiles(t *testing.T) {
	var fs unix.Statfs_t
	if os.Getenv("TMPDIR") != "" || unix.Statfs(memoryDir, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < roomBytes {
		return
	}
	removeAbandoned()
	dir, err := os.MkdirTemp(memoryDir, dirPrefix)
	if err != nil {
		return
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Setenv("TMPDIR", dir)
}

// removeAbandoned frees the memory that interrupted runs have left in use.
func removeAbandoned() {
	dirs, _ := filepath.Glob(filepath.Join(memoryDir, dirPrefix+"*"))
	for _, dir := range dirs {
		if info, err := os.Lstat(dir); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.RemoveAll(dir)
		}
	}
}
