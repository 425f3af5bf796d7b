package host

import (
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// The methods of RaftHost that concern this host's disk.

// SpaceIsLow says whether this host's disk is nearly full.
func (h *RaftHost) SpaceIsLow() bool { return h.storage.Disk.IsLow() }

// LowSpace names a host of a shard's full replicas whose disk is nearly full; 0 if there is none that is heard of. What
// adds to a shard must wait then, what takes away from it may go on (G9). A witness keeps no bodies and does not count.
func (h *RaftHost) LowSpace(shard uint64) (hostID uint64) { return h.roster.LowSpace(shard) }

// SpaceIsShort says whether a host's free space is less than half of LowSpaceBytes above the line at which it refuses
// publishes. It is time then to remove what nobody wants.
func (h *RaftHost) SpaceIsShort(hostID uint64) bool {
	spare, told := h.roster.Spare(hostID)
	return told && spare < h.cfg.LowSpaceBytes/2
}

// Headroom returns how many more bytes a host can use before it is filling up, and whether its disk is nearly full. The
// number is negative for a host that is filling up. For a host that does not say, it is the greatest int64, or with a
// nearly full disk the least.
func (h *RaftHost) Headroom(hostID uint64) (bytes int64, low bool) {
	return h.roster.Headroom(hostID), h.roster.IsLow(hostID)
}

// DiskReading reads the state of this host's disk, on a full host or a witness. It costs one statfs, and takes no lock
// that a write or a sync holds. Safe for concurrent use, also after Close.
func (h *RaftHost) DiskReading() DiskReading {
	r := DiskReading{Low: h.SpaceIsLow()}
	if u, err := h.storage.Disk.Usage(); err == nil && u.Total > 0 {
		r.FreeBytes, r.TotalBytes = u.Free, u.Total
		r.FreeInodes, r.TotalInodes, r.LacksInodes = u.FreeInodes, u.Inodes, u.LacksInodes()
	}
	if l := h.engine.RaftLog(); l != nil {
		r.SyncTime, r.SyncKnown = l.SyncTime()
	}
	return r
}

// StoreHealth says whether this host's store keeps up with its writers. It returns false on a witness host.
func (h *RaftHost) StoreHealth() (store.Health, bool) {
	if h.storage.Store == nil {
		return store.Health{}, false
	}
	return h.storage.Store.Health(), true
}

// LiveBytes sums what this host's running full replicas store, as the byte quota counts it.
func (h *RaftHost) LiveBytes() (n uint64) {
	for run := range h.engine.Replicas() {
		if reader, ok := run.State(); ok {
			u := queue.UsageOf(reader)
			n += u.Bytes + u.OverheadBytes
		}
	}
	return n
}

// DiskReading describes the disk of a host's data directory at one moment.
type DiskReading struct {
	// FreeBytes is the space that this process may still use. Both sizes are 0 if the file system does not tell.
	FreeBytes, TotalBytes uint64
	// FreeInodes and TotalInodes are 0 if the file system has no fixed number of inodes.
	FreeInodes, TotalInodes uint64
	// LacksInodes says that so few inodes are left that this host starts no new replica.
	LacksInodes bool
	// Low is the answer of SpaceIsLow.
	Low bool
	// SyncTime is the mean time of the Raft log's syncs of about the last minute, or the wait so far of a sync that
	// hangs. SyncKnown is false if the log has not synced in that time, or is of a kind that does not measure.
	SyncTime  time.Duration
	SyncKnown bool
}
