package host

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/room"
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

// diskUsage describes the file system of the data directory.
func (h *RaftHost) diskUsage() (room.Usage, error) {
	if h.cfg.diskUsage != nil {
		return h.cfg.diskUsage()
	}
	return room.Stat(h.cfg.DataDir)
}

func (h *RaftHost) reserve() room.Reserve {
	r := room.Reserve{Path: filepath.Join(h.cfg.DataDir, datadir.ReserveFile), MaxBytes: fullReserveBytes}
	if self, _ := h.cfg.self(); self.Role == catalog.HostWitness {
		r.MaxBytes = witnessReserveBytes
	}
	return r
}

// maxUnflushedBytes bounds what the store writes again after a crash to half of the reserve; 0 is the store's default.
func (h *RaftHost) maxUnflushedBytes() int64 {
	u, err := h.diskUsage()
	if err != nil || u.Total == 0 {
		return 0
	}
	return max(int64(h.reserve().Size(u)/2), 1<<20)
}

// makeRoomToStart frees the reserve and the parts of whole states if the disk is full. It needs the directory's lock.
func (h *RaftHost) makeRoomToStart() error {
	u, err := h.diskUsage()
	if err != nil || !h.reserve().Needed(u) {
		return nil // if the free space is unknown, the start's own writes will tell
	}
	freed, err := h.reserve().Free()
	if freed {
		h.log.Warn("the disk is full, so this host has freed its reserve to start: consume, purge, or add space",
			event.Is("reserve-used"), zap.Uint64("free_bytes", u.Free))
	}
	return errors.Join(err, h.snapshotFiles().RemoveAllParts())
}

// keepReserve makes the reserve as soon as the disk has room for it.
func (h *RaftHost) keepReserve(ctx context.Context) {
	var warning task.Occasionally
	for ; ctx.Err() == nil && !h.cfg.NoReserve; task.Pause(ctx, time.Second) {
		u, err := h.diskUsage()
		if err != nil || u.Free >= roomyBytes && h.tasks.Uptime() < reserveDelay {
			continue
		}
		made, err := h.reserve().Make(u, h.cfg.LowSpaceBytes)
		if made {
			return
		}
		if err != nil && warning.Due() {
			h.log.Warn("this host has no reserve, and may not start if its disk fills up", zap.Error(err))
		}
	}
}

// explainFullDisk adds the remedy to the error of a start that found no room.
func explainFullDisk(err error) error {
	if !datadir.SaysDiskFull(err) {
		return err
	}
	return fmt.Errorf("%w: the disk is full and no reserve is left: free or add %d MiB, and delete nothing in the "+
		"data directory", err, fullReserveBytes>>20)
}

func (h *RaftHost) snapshotFiles() datadir.SnapshotFiles {
	return datadir.SnapshotFiles(filepath.Join(h.cfg.DataDir, datadir.RaftDir))
}
