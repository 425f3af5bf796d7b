package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// compactionWrites is Pebble's category for the tables that a compaction writes.
	compactionWrites vfs.DiskWriteCategory = "pebble-compaction"
	// noRoomPause follows a compaction that has found no room: Pebble would try again at once.
	noRoomPause = 5 * time.Second
)

var errNoRoom = errors.New("a compaction waits for room on the disk: consume, purge, or add space")

// compactionRoom fails a compaction before it fills the disk. A compaction that fails costs only its work, but a flush
// or a write of the Raft log that finds no room ends the host.
type compactionRoom struct {
	// begun is set at the start of a compaction, and cleared by its first table.
	begun atomic.Bool
	// floor is the free space that the present compaction must leave.
	floor atomic.Uint64
	// failedAt and toldAt are in unix nanoseconds.
	failedAt, toldAt atomic.Int64
}

// mayTell lets one lack of room in a minute into the log.
func (r *compactionRoom) mayTell() bool {
	now, last := time.Now().UnixNano(), r.toldAt.Load()
	return now-last >= int64(time.Minute) && r.toldAt.CompareAndSwap(last, now)
}

// roomFS puts the tables of compactions under the store's compactionRoom.
type roomFS struct {
	vfs.FS
	store *Store
}

func (fs roomFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	s := fs.store
	if s.opts.KeepFreeBytes == 0 || category != compactionWrites || !strings.HasSuffix(name, ".sst") {
		return fs.FS.Create(name, category)
	}
	if s.room.begun.Swap(false) {
		s.pause(min(time.Until(time.Unix(0, s.room.failedAt.Load()).Add(noRoomPause)), noRoomPause))
		// A disk that is fuller already still gives half of its room, or no compaction could ever free it.
		s.room.floor.Store(min(s.opts.KeepFreeBytes, fs.freeBytes()/2))
	}
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return roomFile{f, fs}, nil
}

func (fs roomFS) Unwrap() vfs.FS { return fs.FS }

// freeBytes takes a file system that does not tell its size for a large one.
func (fs roomFS) freeBytes() uint64 {
	if u, err := fs.GetDiskUsage(fs.store.dir); err == nil && u.TotalBytes > 0 {
		return u.AvailBytes
	}
	return 1 << 62
}

type roomFile struct {
	vfs.File
	fs roomFS
}

func (f roomFile) Write(p []byte) (int, error) {
	if room := &f.fs.store.room; f.fs.freeBytes() < room.floor.Load()+uint64(len(p)) {
		room.failedAt.Store(time.Now().UnixNano())
		return 0, errNoRoom
	}
	return f.File.Write(p)
}
