package store

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tierq/tierq/internal/openfiles"
)

// patientFS waits for a file descriptor when there is none: a flush that fails ends the host.
type patientFS struct {
	vfs.FS
	store *Store
}

func (fs patientFS) waiting(err error) {
	fs.store.logErrorf("store: waiting for a file descriptor: raise `ulimit -n`: %v", err)
}

func (fs patientFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return openfiles.Retry(fs.waiting, func() (vfs.File, error) { return fs.FS.Create(name, category) })
}

func (fs patientFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return openfiles.Retry(fs.waiting, func() (vfs.File, error) { return fs.FS.Open(name, opts...) })
}

func (fs patientFS) Unwrap() vfs.FS { return fs.FS }
