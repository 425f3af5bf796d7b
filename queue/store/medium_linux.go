package store

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// readDirectly makes the reads of a file go to the medium, if the file system can. The cached pages stay for the
// consumers.
func readDirectly(f vfs.File) bool {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT)
	return err == nil
}

// dropCache ends direct reads and evicts the file's pages instead. Tables are synced, so their pages are clean.
func dropCache(f vfs.File) {
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, 0)
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
