package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lni/vfs"

	"github.com/tierq/tierq/host/internal/datadir"
)

const (
	// witnessSnapshotName is the prefix of the temporary file in which dragonboat builds a snapshot for a witness.
	witnessSnapshotName = "dragonboat-witness-snapshot"
	// memoryDir is the prefix of the paths that an engineFS keeps in memory. No real path contains a NUL.
	memoryDir = "\x00memory"
)

// engineFS is the file system that dragonboat uses. It is the real one, but keeps the snapshots for witnesses in
// memory. Dragonboat would write each of them to the system's temporary directory, and never remove it. A container
// with a read-only root has no such directory, so a witness that needs a snapshot would never catch up.
type engineFS struct {
	vfs.FS
	memory   vfs.FS
	root     string   // the engine's directory, as an absolute path
	hostname string   // the directory in root that has the snapshots
	synced   sync.Map // the parents of replicas' directories that this process has synced; there are a few hundred
}

func newEngineFS(root, hostname string) *engineFS {
	memory := vfs.NewMem()
	_ = memory.MkdirAll(memoryDir, 0o700) // cannot fail in an empty file system
	return &engineFS{FS: vfs.Default, memory: memory, root: root, hostname: hostname}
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

// MkdirAll does not create the system's temporary directory, which the engine asks for only for the snapshots of
// witnesses.
func (fs *engineFS) MkdirAll(dir string, perm os.FileMode) error {
	if dir == os.TempDir() {
		return nil
	}
	return fs.FS.MkdirAll(dir, perm)
}

// Rename gives a snapshot its final name, and first syncs the parents of the replica's directory. Dragonboat syncs a
// parent only right after it has created the child. If an earlier process was killed between these two steps, a power
// loss would remove the snapshot while the log still names it.
func (fs *engineFS) Rename(from, to string) error {
	if filepath.Ext(to) != "" { // The engine also replaces a file within a snapshot.
		return fs.FS.Rename(from, to)
	}
	for dir := filepath.Dir(filepath.Dir(to)); strings.HasPrefix(dir, fs.root); dir = filepath.Dir(dir) {
		if _, done := fs.synced.Load(dir); done {
			continue
		}
		if err := datadir.SyncDirectory(dir); err != nil {
			return err
		}
		fs.synced.Store(dir, true)
	}
	return fs.FS.Rename(from, to)
}

// Create implements vfs.FS.
func (fs *engineFS) Create(name string) (vfs.File, error) { return fs.holder(name).Create(name) }

// OpenDir implements vfs.FS.
func (fs *engineFS) OpenDir(name string) (vfs.File, error) { return fs.holder(name).OpenDir(name) }

// Open opens a file. A file in memory can be read only once, because Close removes it.
func (fs *engineFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	holder := fs.holder(name)
	f, err := holder.Open(fs.presentPath(name), opts...)
	if err != nil || holder != fs.memory {
		return f, err
	}
	return readOnce{f, func() error { return holder.Remove(name) }}, nil
}

// presentPath returns where the file of a snapshot is now, and any other path as it is. The Raft log has the absolute
// path that the file had when it was saved, and dragonboat opens that path to send the snapshot. It would panic after
// a change of the hostname, or a move of the data directory.
func (fs *engineFS) presentPath(name string) string {
	const belowHostname = 5 // DEPLOYMENT/snapshot-part-N/snapshot-SHARD-REPLICA/snapshot-INDEX/FILE
	parts := strings.Split(name, string(filepath.Separator))
	if len(parts) <= belowHostname || filepath.Ext(name) != ".gbsnap" {
		return name
	}
	parts = parts[len(parts)-belowHostname:]
	if !strings.HasPrefix(parts[1], "snapshot-part-") {
		return name
	}
	return filepath.Join(fs.root, fs.hostname, filepath.Join(parts...))
}

// readOnce is a file that is removed when it is closed.
type readOnce struct {
	vfs.File
	remove func() error
}

func (f readOnce) Close() error { return errors.Join(f.File.Close(), f.remove()) }
