package host

import (
	"slices"

	"github.com/tierq/tierq/host/catalog"
)

// MemoryConfig sizes a host's caches and buffers, each for all replicas together. A zero field has its default.
type MemoryConfig struct {
	// MemTableBytes is the size of each of the store's memtables, of which up to four exist. Defaults to 64 MiB.
	MemTableBytes int64
	// BlockCacheBytes is the size of the store's block cache. Defaults to 64 MiB.
	BlockCacheBytes int64
	// LogCacheBytes bounds the recent entries of the Raft log in memory. Defaults to 64 MiB.
	LogCacheBytes int64
	// LogIndexBytes bounds the index of the Raft log. Defaults to 40 MiB.
	LogIndexBytes int64
	// ReplicationBytes bounds the entries that followers have received and not applied. Defaults to 256 MiB.
	ReplicationBytes int64
	// DedupFilterBytes bounds the Bloom filters of dedup ids, in the whole process. Defaults to 64 MiB.
	DedupFilterBytes int64
	// StateWorkers is how many whole states are read, installed or opened at once. Each takes about 4 MiB. Half as
	// many, and at least 8, are received at once. Defaults to 64. Must be at least 4.
	StateWorkers int
	// IsLow says whether the host is near its memory limit. The host then tells the other hosts, starts fewer cold
	// replicas, and stops idle replicas sooner. It must not block. May be nil: never.
	IsLow func() bool
}

const (
	defaultReplicationBytes = 256 << 20
	defaultStateWorkers     = 64
)

func (c *MemoryConfig) isLow() bool { return c.IsLow != nil && c.IsLow() }

// LowMemory returns a host with a full replica of the shard that is near its memory limit; 0 if no such host is heard
// of. Publishes to the shard must wait then.
func (h *RaftHost) LowMemory(shard uint64) (hostID uint64) {
	own, others := h.cfg.Memory.isLow(), h.peers.LowMemory()
	if !own && len(others) == 0 {
		return 0
	}
	p, _ := h.roster.Placement(shard)
	for _, r := range p.Replicas {
		holdsBodies := r.Birth != catalog.BirthWitness && r.State < catalog.ReplicaLost
		if holdsBodies && (own && r.HostID == h.cfg.HostID || slices.Contains(others, r.HostID)) {
			return r.HostID
		}
	}
	return 0
}

// ReplicationBytes returns the memory of the entries that this host's followers have received and not applied.
func (h *RaftHost) ReplicationBytes() int { return h.engine.ReplicationBytes() }

// KeepsBodiesInLog reports whether this host may keep new message bodies in its Raft log, so that they do not pass
// through the store's write buffers.
func (h *RaftHost) KeepsBodiesInLog() bool {
	return h.storage.Bodies != nil && h.storage.Bodies.Enabled()
}
