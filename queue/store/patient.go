package store

import (
	"errors"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// patientFS waits for a file descriptor when there is none: a flush that fails ends the host.
type patientFS struct {
	vfs.FS
	store *Store
}

// retry gives up after a minute: a host that stops is restarted, and a host that hangs is not.
func (fs patientFS) retry(open func() (vfs.File, error)) (vfs.File, error) {
	for began, first := time.Now(), true; ; first = false {
		f, err := open()
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) || time.Since(began) >= time.Minute {
			return f, err
		}
		if first {
			fs.store.logErrorf("store: waiting for a file descriptor: raise `ulimit -n`: %v", err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (fs patientFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.Create(name, category) })
}

func (fs patientFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.Open(name, opts...) })
}

func (fs patientFS) Unwrap() vfs.FS { return fs.FS }
