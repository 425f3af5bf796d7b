package fleettest

import (
	storefs "github.com/cockroachdb/pebble/v2/vfs"
	enginefs "github.com/lni/vfs"

	"github.com/tierq/tierq/internal/fsync"
)

// skipFsyncs makes a test's duration independent of the disk's latency. No test here loses power, so a restarted host
// reads the same bytes either way.
func skipFsyncs() (restore func()) {
	restoreOurs, store, engine := fsync.Replace(), storefs.Default, enginefs.Default
	storefs.Default, enginefs.Default = storeFS{store}, engineFS{engine}
	return func() {
		storefs.Default, enginefs.Default = store, engine
		restoreOurs()
	}
}

// storeFS is Pebble's file system without fsyncs.
type storeFS struct{ storefs.FS }

func (fs storeFS) Create(name string, category storefs.DiskWriteCategory) (storefs.File, error) {
	return wrapStoreFile(fs.FS.Create(name, category))
}

func (fs storeFS) OpenDir(name string) (storefs.File, error) {
	return wrapStoreFile(fs.FS.OpenDir(name))
}

type storeFile struct{ storefs.File }

func wrapStoreFile(f storefs.File, err error) (storefs.File, error) {
	if err != nil {
		return nil, err
	}
	return storeFile{f}, nil
}

func (storeFile) Sync() error                { return nil }
func (storeFile) SyncData() error            { return nil }
func (storeFile) SyncTo(int64) (bool, error) { return false, nil }

// engineFS is dragonboat's file system without fsyncs.
type engineFS struct{ enginefs.FS }

func (fs engineFS) Create(name string) (enginefs.File, error) {
	return wrapEngineFile(fs.FS.Create(name))
}

func (fs engineFS) OpenDir(name string) (enginefs.File, error) {
	return wrapEngineFile(fs.FS.OpenDir(name))
}

type engineFile struct{ enginefs.File }

func wrapEngineFile(f enginefs.File, err error) (enginefs.File, error) {
	if err != nil {
		return nil, err
	}
	return engineFile{f}, nil
}

func (engineFile) Sync() error { return nil }
