package bench

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncData flushes f's data to disk with fdatasync, the same call that the Raft log uses.
func syncData(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }
