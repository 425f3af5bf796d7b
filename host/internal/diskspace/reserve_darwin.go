package diskspace

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// preallocate gives an empty file size bytes without writing them, or returns errors.ErrUnsupported.
func preallocate(f *os.File, size int64) error {
	blocks := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: size}
	switch err := unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &blocks); {
	case errors.Is(err, unix.EINVAL):
		return errors.ErrUnsupported
	case err != nil:
		return err
	}
	return f.Truncate(size) // F_PREALLOCATE leaves the size alone
}
