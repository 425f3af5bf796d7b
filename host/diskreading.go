package host

import "time"

// DiskReading describes the disk of a host's data directory at one moment.
type DiskReading struct {
	// FreeBytes is the space that this process may still use. Both sizes are 0 if the file system does not tell.
	FreeBytes, TotalBytes uint64
	// Low is the answer of SpaceIsLow.
	Low bool
	// SyncTime is the mean time of the Raft log's syncs of about the last minute, or the wait so far of a sync that
	// hangs. SyncKnown is false if the log has not synced in that time, or is of a kind that does not measure.
	SyncTime  time.Duration
	SyncKnown bool
}

// DiskReading reads the state of this host's disk, on a full host or a witness. It costs one statfs, and takes no lock
// that a write or a sync holds. Safe for concurrent use, also after Close.
func (h *RaftHost) DiskReading() DiskReading {
	r := DiskReading{Low: h.SpaceIsLow()}
	if u, err := h.diskUsage(); err == nil && u.Total > 0 {
		r.FreeBytes, r.TotalBytes = u.Free, u.Total
	}
	if l := h.raftLog.Load(); l != nil {
		r.SyncTime, r.SyncKnown = l.SyncTime()
	}
	return r
}
