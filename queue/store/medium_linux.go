package store

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// bypassCache makes the reads of a file go to the medium, and says whether they are direct. Direct reads leave the
// cached pages to the consumers.
func bypassCache(f vfs.File) (direct bool) {
	if f.Fd() == vfs.InvalidFd {
		return false
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT); err != nil {
		dropCache(f)
		return false
	}
	return true
}

// dropCache ends direct reads and evicts the file's pages instead. Tables are synced, so their pages are clean.
func dropCache(f vfs.File) {
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, 0)
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
