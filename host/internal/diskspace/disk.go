// Package diskspace decides whether a large write fits on the data directory's disk.
//
// The Raft log and the store end the process if a write finds the disk full. A replica therefore asks a [Disk] before
// it accepts anything large, and waits if there is too little space. A reserve file lets a host start even if the disk
// has filled up.
package diskspace

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// SmallState is the size up to which a whole state is also taken below the line. The state of a drained queue is
	// small, and its install frees the old one.
	SmallState = 4 << 20
	// installMargin is what an install leaves free for the writes of other replicas, unless the line is lower.
	installMargin = 64 << 20
	// entriesFloor is the free space below which missed entries are rationed, unless the line is higher. It covers
	// what has not reached the disk yet: memtables and the log's next segment.
	entriesFloor = 256 << 20
	// rationTime is the pause after which a disk above its line gets a new ration of missed entries.
	rationTime = time.Minute
)

// Usage describes a file system.
type Usage struct {
	Free, Total uint64 // in bytes
	// Inodes is 0 if the file system has no fixed number of them.
	FreeInodes, Inodes uint64
}

// keptInodes is how many inodes new replicas leave for the files of the log and the store.
const keptInodes = 1000

// LacksInodes reports whether a new replica, which needs a directory, must wait.
func (u Usage) LacksInodes() bool {
	return u.Inodes > 0 && u.FreeInodes <= min(keptInodes, u.Inodes/20)
}

// Stat returns the Usage of the file system that holds dir.
func Stat(dir string) (Usage, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return Usage{}, fmt.Errorf("read the free space of %s: %w", dir, err)
	}
	return Usage{
		Free: s.Bavail * uint64(s.Bsize), Total: s.Blocks * uint64(s.Bsize), FreeInodes: s.Ffree, Inodes: s.Files,
	}, nil
}

// LackError says that something does not fit.
type LackError struct{ Need, Free uint64 }

func (e *LackError) Error() string {
	return fmt.Sprintf("the disk needs %d MiB free and has %d MiB: add space, or move or rebuild the replica",
		(e.Need+1<<20-1)>>20, e.Free>>20)
}

// ForState returns the room that a whole state takes at its peak: the received file and the copy in the store.
func ForState(size uint64) uint64 { return 2 * size }

// Disk keeps account of the room that is promised to whole states. It is safe for concurrent use.
type Disk struct {
	stat func() (Usage, error)
	line uint64

	mu       sync.Mutex
	streams  promises
	fetches  promises
	installs promises
	taken    uint64 // of the ration of missed entries
	takenAt  time.Time
}

// promises are the bytes that are still to be written, by shard.
type promises map[uint64]uint64

func (p promises) sum() (n uint64) {
	for _, bytes := range p {
		n += bytes
	}
	return n
}

// NewDisk returns a Disk. line is the free space below which the host refuses publishes.
func NewDisk(stat func() (Usage, error), line uint64) *Disk {
	return &Disk{stat: stat, line: min(line, unlimited), streams: promises{}, fetches: promises{}, installs: promises{}}
}

// unlimited exceeds every disk, and a few of it can be added without overflow.
const unlimited = 1 << 60

// free takes a file system that does not tell its size for a large one, so that its replicas do not wait for ever.
func (d *Disk) free() uint64 {
	if u, err := d.stat(); err == nil && u.Total > 0 {
		return u.Free
	}
	return unlimited
}

func (d *Disk) check(need uint64) error {
	if free := d.free(); free < need {
		return &LackError{Need: need, Free: free}
	}
	return nil
}

// Spare returns the free bytes above the line that are not promised.
func (d *Disk) Spare() uint64 {
	free := d.free()
	d.mu.Lock()
	defer d.mu.Unlock()
	return free - min(free, d.line+d.promisedLocked())
}

// Headroom returns how many more bytes the host can use before its disk is filling up, and a negative number from then
// on. A disk is filling up once the free space above the line is less than a quarter of what the host stores, or less
// than half of the line. The size of the disk plays no part, because other programs may share it.
func (d *Disk) Headroom(stored uint64) int64 {
	return int64(min(d.free(), unlimited)) - int64(d.line+max(d.line/2, min(stored, unlimited)/4))
}

// Receive promises room for the rest of a shard's whole state, of which written bytes are on disk already. After a
// *LackError the shard has no promise. A stream that has begun may use half of the line, so that a small change of the
// free space does not waste it.
func (d *Disk) Receive(shard, size, written uint64) error {
	size = min(max(size, written), unlimited)
	return d.promise(d.streams, shard, ForState(size)-written, size <= SmallState, written > 0)
}

func (d *Disk) promise(p promises, shard, rest uint64, small, begun bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(p, shard)
	keep := d.line
	switch {
	case small:
		keep = min(keep, SmallState)
	case begun:
		keep /= 2
	}
	err := d.check(keep + rest + d.promisedLocked())
	if err == nil {
		p[shard] = rest
	}
	return err
}

func (d *Disk) promisedLocked() uint64 { return d.streams.sum() + d.fetches.sum() + d.installs.sum() }

// Fetch is Receive for records that go straight into the store, of which rest bytes are still to come.
func (d *Disk) Fetch(shard, rest uint64, begun bool) error {
	return d.promise(d.fetches, shard, min(rest, unlimited), rest <= SmallState, begun)
}

// EndFetch takes back the promise of Fetch.
func (d *Disk) EndFetch(shard uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.fetches, shard)
}

// EndReceive takes back the promise of Receive.
func (d *Disk) EndReceive(shard uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.streams, shard)
}

// Install promises room in the store for the rest of a received state. After a *LackError the shard has no promise.
// An install goes before streams and may cross the line, because its end frees the received file.
func (d *Disk) Install(shard, rest uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.installs, shard)
	err := d.check(min(d.line/2, installMargin, max(rest, SmallState)) + rest + d.installs.sum())
	if err == nil {
		d.installs[shard] = rest
	}
	return err
}

// EndInstall takes back the promise of Install.
func (d *Disk) EndInstall(shard uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.installs, shard)
}

// CatchUp returns a *LackError unless a replica may take so many bytes of the entries that it has missed.
//
// A nearly full disk still gets a ration of a quarter of its free space: a replica that is a little behind must
// catch up, or it would never apply the acks that free its disk.
func (d *Disk) CatchUp(bytes uint64) error {
	free, floor := d.free(), max(d.line, entriesFloor)
	d.mu.Lock()
	defer d.mu.Unlock()
	if free >= floor || free >= d.line && time.Since(d.takenAt) >= rationTime {
		d.taken = 0
	}
	if need := min(floor, 4*(d.taken+bytes)); free < need {
		return &LackError{Need: need, Free: free}
	}
	d.taken, d.takenAt = d.taken+bytes, time.Now()
	return nil
}
