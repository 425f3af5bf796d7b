package storage

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/wal"
)

const (
	// The reserve is a file that the host deletes to be able to start on a full disk. These are its largest sizes on a
	// full host and on a witness host.
	fullReserveBytes    = 128 << 20
	witnessReserveBytes = 16 << 20
	// If the disk has at least roomyBytes free, the host creates the reserve only after it has run for reserveDelay. A
	// host that runs only briefly on such a disk needs no reserve.
	roomyBytes   = 4 << 30
	reserveDelay = time.Minute
	// leastSpillFree is the free space below which no body is copied from the Raft log into the store.
	leastSpillFree = 8 << 20
	// storeSizeInterval is how often the size of the store is measured.
	storeSizeInterval = 2 * time.Second
)

// Disk is the file system of the data directory: its free space, its reserve file, and whether it is nearly full.
type Disk struct {
	*env.Env
	*diskspace.Disk
	opts Options
	low  atomic.Bool // the result of the Raft log's last check of the free space
	// stored is the size of the store's files, as last measured.
	stored atomic.Uint64
}

func newDisk(e *env.Env, o Options) *Disk {
	d := &Disk{Env: e, opts: o}
	d.Disk = diskspace.NewDisk(d.Usage, o.LowSpaceBytes)
	return d
}

// IsLow reports whether the disk is nearly full.
func (d *Disk) IsLow() bool { return d.low.Load() }

// Headroom is that of diskspace.Disk for this host's store.
func (d *Disk) Headroom() int64 { return d.Disk.Headroom(d.stored.Load()) }

// WatchStore keeps the size of the store up to date until ctx ends. The reports to other hosts cannot ask the store
// themselves, because its answer may wait for a disk that hangs.
func (d *Disk) WatchStore(ctx context.Context, storeBytes func() uint64) {
	for ; ctx.Err() == nil; task.Pause(ctx, storeSizeInterval) {
		d.stored.Store(storeBytes())
	}
}

// Usage returns the size and the free space of the data directory's file system.
func (d *Disk) Usage() (diskspace.Usage, error) {
	if d.opts.DiskUsage != nil {
		return d.opts.DiskUsage()
	}
	return diskspace.Stat(d.DataDir)
}

func (d *Disk) reserve() diskspace.Reserve {
	r := diskspace.Reserve{Path: filepath.Join(d.DataDir, datadir.ReserveFile), MaxBytes: fullReserveBytes}
	if d.opts.Role == catalog.HostWitness {
		r.MaxBytes = witnessReserveBytes
	}
	return r
}

// maxUnflushedBytes returns the limit on the store's unflushed data, which the store must write again after a crash.
// The limit is half of the reserve, so that a start on a full disk has room. 0 means the store's default.
func (d *Disk) maxUnflushedBytes() int64 {
	u, err := d.Usage()
	if err != nil || u.Total == 0 {
		return 0
	}
	return max(int64(d.reserve().Size(u)/2), 1<<20)
}

// makeRoomToStart deletes the reserve and all partly received snapshots if the disk is full. The caller must hold the
// directory's lock.
func (d *Disk) makeRoomToStart() error {
	u, err := d.Usage()
	if err != nil || !d.reserve().Needed(u) {
		return nil // If the free space is unknown, the start's own writes will show a full disk.
	}
	freed, err := d.reserve().Free()
	if freed {
		d.Log.Warn("the disk is full, so this host has freed its reserve to start: consume, purge, or add space",
			event.Is("reserve-used"), zap.Uint64("free_bytes", u.Free))
	}
	return errors.Join(err, d.SnapshotFiles().RemoveAllParts())
}

// KeepReserve creates the reserve file as soon as the disk has room for it, and then returns.
func (d *Disk) KeepReserve(ctx context.Context) {
	var warning task.Occasionally
	for ; ctx.Err() == nil && !d.opts.NoReserve; task.Pause(ctx, time.Second) {
		u, err := d.Usage()
		if err != nil || u.Free >= roomyBytes && d.Tasks.Uptime() < reserveDelay {
			continue
		}
		made, err := d.reserve().Make(u, d.opts.LowSpaceBytes)
		if made {
			return
		}
		if err != nil && warning.Due() {
			d.Log.Warn("this host has no reserve, and may not start if its disk fills up", zap.Error(err))
		}
	}
}

// ExplainFullDisk adds the remedy to the error of a start that has failed on a full disk. Other errors stay as they
// are.
func ExplainFullDisk(err error, dir string) error {
	if !datadir.SaysDiskFull(err) {
		return err
	}
	if u, _ := diskspace.Stat(dir); u.LacksInodes() {
		return fmt.Errorf("%w: %s", err, lackOfInodes(u))
	}
	return fmt.Errorf("%w: the disk is full and no reserve is left: free or add %d MiB, and delete nothing in the "+
		"data directory", err, fullReserveBytes>>20)
}

func lackOfInodes(u diskspace.Usage) string {
	return fmt.Sprintf("the disk has only %d of %d inodes free: grow its file system, or delete files outside the "+
		"data directory", u.FreeInodes, u.Inodes)
}

// CheckInodes returns an error if too few inodes are left for a new replica. Dragonboat panics if it cannot create a
// replica's directory.
func (d *Disk) CheckInodes() error {
	if u, _ := d.Usage(); u.LacksInodes() {
		return errors.New(lackOfInodes(u))
	}
	return nil
}

// SnapshotFiles returns the directory in which dragonboat keeps the snapshots that it receives.
func (d *Disk) SnapshotFiles() datadir.SnapshotFiles {
	return datadir.SnapshotFiles(filepath.Join(d.DataDir, datadir.RaftDir))
}

// onSpace is called by the Raft log when the free space falls below LowSpaceBytes, or rises above it again.
func (d *Disk) onSpace(r wal.SpaceReport) {
	if was := d.low.Swap(r.Low); was != r.Low {
		text := "the disk has room again"
		if r.Low {
			text = "the disk is nearly full: publishes into the queues of this host are refused"
		}
		d.Log.Warn(text, event.Is("disk"), zap.Bool("low", r.Low), zap.Uint64("free_bytes", r.FreeBytes))
	}
}

// LogBound returns the Raft log's size limit for the present size of the disk, which may have grown since the start.
func (d *Disk) LogBound() LogBound {
	u, _ := d.Usage() // the size is 0 after an error
	return NewLogBound(d.opts.MaxLogBytes, u.Total)
}

// RetainLimit returns how many bytes of the Raft log may be retained for the store's references, given how many are.
func (d *Disk) RetainLimit(retained int64) int64 {
	return retainLimit(d.opts.MaxLogBytes, d.Spare()+uint64(retained))
}

// BoundsRetained reports whether the retained entries count towards LogBound, as they do if the bound is configured.
func (d *Disk) BoundsRetained() bool { return d.opts.MaxLogBytes != 0 }

// SpillRoom returns how many of the wanted bytes the store may take for copies of bodies. A flush that finds the disk
// full ends the process, so a spill gets an eighth of the free space, and nothing of a disk that is all but full.
func (d *Disk) SpillRoom(wanted int) int {
	u, err := d.Usage()
	switch {
	case err != nil || u.Total == 0:
		return wanted
	case u.Free < leastSpillFree:
		return 0
	}
	return int(min(uint64(wanted), u.Free/8))
}
