package host

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/wal"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/task"
)

const (
	// The largest reserves of a full host and of a witness host.
	fullReserveBytes    = 128 << 20
	witnessReserveBytes = 16 << 20
	// On a disk with roomyBytes free, the reserve is made after reserveDelay: a short-lived host needs none.
	roomyBytes   = 4 << 30
	reserveDelay = time.Minute
)

// disk is the file system of the data directory: its room, its reserve, and whether it is nearly full.
type disk struct {
	service
	*diskspace.Disk
	low atomic.Bool // as the log has last found
}

func newDisk(s service) *disk {
	d := &disk{service: s}
	d.Disk = diskspace.NewDisk(d.usage, s.cfg.LowSpaceBytes)
	return d
}

// IsLow says whether the disk is nearly full.
func (d *disk) IsLow() bool { return d.low.Load() }

// usage describes the file system of the data directory.
func (d *disk) usage() (diskspace.Usage, error) {
	if d.cfg.diskUsage != nil {
		return d.cfg.diskUsage()
	}
	return diskspace.Stat(d.cfg.DataDir)
}

func (d *disk) reserve() diskspace.Reserve {
	r := diskspace.Reserve{Path: filepath.Join(d.cfg.DataDir, datadir.ReserveFile), MaxBytes: fullReserveBytes}
	if self, _ := d.cfg.self(); self.Role == catalog.HostWitness {
		r.MaxBytes = witnessReserveBytes
	}
	return r
}

// maxUnflushedBytes bounds what the store writes again after a crash to half of the reserve; 0 is the store's default.
func (d *disk) maxUnflushedBytes() int64 {
	u, err := d.usage()
	if err != nil || u.Total == 0 {
		return 0
	}
	return max(int64(d.reserve().Size(u)/2), 1<<20)
}

// makeRoomToStart frees the reserve and the parts of whole states if the disk is full. It needs the directory's lock.
func (d *disk) makeRoomToStart() error {
	u, err := d.usage()
	if err != nil || !d.reserve().Needed(u) {
		return nil // if the free space is unknown, the start's own writes will tell
	}
	freed, err := d.reserve().Free()
	if freed {
		d.log.Warn("the disk is full, so this host has freed its reserve to start: consume, purge, or add space",
			event.Is("reserve-used"), zap.Uint64("free_bytes", u.Free))
	}
	return errors.Join(err, d.snapshotFiles().RemoveAllParts())
}

// keepReserve makes the reserve as soon as the disk has room for it.
func (d *disk) keepReserve(ctx context.Context) {
	var warning task.Occasionally
	for ; ctx.Err() == nil && !d.cfg.NoReserve; task.Pause(ctx, time.Second) {
		u, err := d.usage()
		if err != nil || u.Free >= roomyBytes && d.tasks.Uptime() < reserveDelay {
			continue
		}
		made, err := d.reserve().Make(u, d.cfg.LowSpaceBytes)
		if made {
			return
		}
		if err != nil && warning.Due() {
			d.log.Warn("this host has no reserve, and may not start if its disk fills up", zap.Error(err))
		}
	}
}

// explainFullDisk adds the remedy to the error of a start that found no room.
func explainFullDisk(err error, dir string) error {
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

// checkInodes returns an error if a new replica must wait. The engine panics if it cannot make a replica's directory.
func (d *disk) checkInodes() error {
	if u, _ := d.usage(); u.LacksInodes() {
		return errors.New(lackOfInodes(u))
	}
	return nil
}

func (d *disk) snapshotFiles() datadir.SnapshotFiles {
	return datadir.SnapshotFiles(filepath.Join(d.cfg.DataDir, datadir.RaftDir))
}

// onSpace is called by the log when the free space crosses the line.
func (d *disk) onSpace(r wal.SpaceReport) {
	if was := d.low.Swap(r.Low); was != r.Low {
		text := "the disk has room again"
		if r.Low {
			text = "the disk is nearly full: publishes into the queues of this host are refused"
		}
		d.log.Warn(text, event.Is("disk"), zap.Bool("low", r.Low), zap.Uint64("free_bytes", r.FreeBytes))
	}
}

// logBound returns the bound for the present size of the disk, which may have grown since the start.
func (d *disk) logBound() logBound {
	u, _ := d.usage() // the size is 0 after an error
	return newLogBound(d.cfg.MaxLogBytes, u.Total)
}
