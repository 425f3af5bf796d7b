package lifecycle

import (
	"errors"
	"io"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
)

// installStepBytes is how much the install of a snapshot writes between two checks of the free space.
const installStepBytes = 4 << 20

// checkedInstaller wraps the reading and writing of snapshots. It fails an install for which the disk has no room,
// before a flush of the store would end the host. The replica is then stopped, and the received snapshot stays on disk.
type checkedInstaller struct {
	replica.Installer
	key      datadir.ReplicaKey
	log      *zap.Logger
	disk     *storage.Disk
	store    *store.Store
	outbound *transport.SnapshotSender
}

// Load installs a snapshot, and reserves disk space for the part that is still to be written.
func (i checkedInstaller) Load(
	r io.Reader, shard uint64, set func(key, value []byte) error, stop <-chan struct{},
) (uint64, error) {
	disk, store := i.disk, i.store
	defer disk.EndInstall(shard)
	size := disk.SnapshotFiles().ReceivedBytes(i.key)
	if err := disk.Install(shard, size); err != nil {
		return 0, i.refused(err)
	}
	var written, checked, flushed uint64
	index, err := i.Installer.Load(r, shard, func(key, value []byte) error {
		if written-checked >= installStepBytes {
			checked = written
			if disk.Install(shard, size-flushed) != nil || disk.Spare() == 0 {
				// The free space shows the written data only after a flush, so the reservation can shrink only then.
				store.Sync()
				flushed = min(written, size)
				if err := disk.Install(shard, size-flushed); err != nil {
					return i.refused(err)
				}
			}
		}
		written += uint64(len(key) + len(value))
		return set(key, value)
	}, stop)
	if err == nil {
		store.Sync() // The reservation must last until the data are on disk.
	}
	return index, err
}

func (i checkedInstaller) refused(err error) error {
	i.log.Warn("a received state is not installed for lack of room, and its replica waits",
		event.Is("no-room"), zap.Uint64("shard", i.key.Shard), zap.Error(err))
	return err
}

// stillLacksRoom returns a function that reports whether an install which failed with err would fail again. It returns
// nil if the cause was not a lack of disk space.
func (r *Runner) stillLacksRoom(key datadir.ReplicaKey, err error) func() bool {
	if _, lack := errors.AsType[*diskspace.LackError](err); !lack {
		return nil
	}
	size := r.disk.SnapshotFiles().ReceivedBytes(key)
	return func() bool {
		defer r.disk.EndInstall(key.Shard)
		return r.disk.Install(key.Shard, size) != nil
	}
}

// Save writes a snapshot for another replica. The SnapshotSender may write a small placeholder instead of the state,
// for example because the follower should fetch the state.
func (i checkedInstaller) Save(
	w io.Writer, shard, index uint64, level uint32, each func(func(k, v []byte) error) error, stop <-chan struct{},
) error {
	return i.outbound.Save(w, shard, stop, func() error { return i.Installer.Save(w, shard, index, level, each, stop) })
}
