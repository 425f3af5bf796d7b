package diskspace

import (
	"os"

	"golang.org/x/sys/unix"
)

// preallocate gives an empty file size bytes without writing them, or returns errors.ErrUnsupported.
func preallocate(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }
