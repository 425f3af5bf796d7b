package wal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tierq/tierq/internal/fsync"
)

func (osFS) OpenDirect(string) (file, error) { return nil, errors.ErrUnsupported }

// Sync is F_FULLFSYNC, which os.File issues on macOS. A plain fsync leaves the data in the drive's cache.
func (f osFile) Sync() error { return fsync.File(f.File) }

// Allocate takes two calls, because F_PREALLOCATE reserves blocks behind the file's end and leaves its size alone.
func (f osFile) Allocate(size int64) error {
	have, err := f.Size()
	if err != nil || have >= size {
		return err
	}
	more := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: size - have}
	for {
		err := unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &more)
		switch {
		case err == nil:
			return f.Truncate(size)
		case errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EINVAL):
			return errNoAllocate
		case !errors.Is(err, unix.EINTR):
			return &os.PathError{Op: "preallocate", Path: f.Name(), Err: err}
		}
	}
}

// evict does nothing, because macOS has no call for it.
func (osFile) evict() {}
