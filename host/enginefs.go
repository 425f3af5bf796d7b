package host

import (
	"errors"
	"os"
	"strings"

	"github.com/lni/vfs"
)

const (
	// witnessSnapshotName begins the name of the temporary file in which the engine builds a snapshot for a witness.
	witnessSnapshotName = "dragonboat-witness-snapshot"
	// memoryDir begins the paths that an engineFS keeps in memory. No real path has a NUL.
	memoryDir = "\x00memory"
)

// engineFS is the Raft engine's file system: the real one, but with the snapshots for witnesses in memory. The engine
// would write each of them to the system's temporary directory, and never remove it. A container with a read-only root
// has no such directory, so a witness behind a cut of the log would never catch up.
type engineFS struct {
	vfs.FS
	memory vfs.FS
}

func newEngineFS() *engineFS {
	memory := vfs.NewMem()
	_ = memory.MkdirAll(memoryDir, 0o700) // cannot fail in an empty file system
	return &engineFS{vfs.Default, memory}
}

func (fs *engineFS) holder(path string) vfs.FS {
	if strings.HasPrefix(path, memoryDir) {
		return fs.memory
	}
	return fs.FS
}

// PathJoin moves the path of a witness's snapshot into memory.
func (fs *engineFS) PathJoin(elem ...string) string {
	if len(elem) == 2 && strings.HasPrefix(elem[1], witnessSnapshotName) {
		return fs.memory.PathJoin(memoryDir, elem[1])
	}
	return fs.FS.PathJoin(elem...)
}

// MkdirAll leaves out the temporary directory, which the engine makes only for the snapshots of witnesses.
func (fs *engineFS) MkdirAll(dir string, perm os.FileMode) error {
	if dir == os.TempDir() {
		return nil
	}
	return fs.FS.MkdirAll(dir, perm)
}

// Create implements vfs.FS.
func (fs *engineFS) Create(name string) (vfs.File, error) { return fs.holder(name).Create(name) }

// OpenDir implements vfs.FS.
func (fs *engineFS) OpenDir(name string) (vfs.File, error) { return fs.holder(name).OpenDir(name) }

// Open gives a file in memory for one reading: Close removes the file.
func (fs *engineFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	holder := fs.holder(name)
	f, err := holder.Open(name, opts...)
	if err != nil || holder != fs.memory {
		return f, err
	}
	return readOnce{f, func() error { return holder.Remove(name) }}, nil
}

type readOnce struct {
	vfs.File
	remove func() error
}

func (f readOnce) Close() error { return errors.Join(f.File.Close(), f.remove()) }
