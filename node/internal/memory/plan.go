package memory

const mib = 1 << 20

const (
	// LeastBytes is the smallest limit that a host can be given. A smaller limit that it finds gets the same sizes.
	LeastBytes = 128 * mib
	// AdvisedBytes is the limit below which a full host warns.
	AdvisedBytes = 384 * mib
)

// Plan has the sizes of a host's caches and budgets, in bytes.
type Plan struct {
	MemTable, BlockCache int64
	LogCache, LogIndex   int64
	Replication          int64
	DedupFilters         int64
	// Merge is the largest difference that a catch-up writes in one batch. Four catch-ups run at once.
	Merge int64
	// StateWorkers is a number: of the whole states that are sent or installed at once.
	StateWorkers int
	// Requests is the budget of each of the two gates. A request is copied about ten times on its way to the disks.
	Requests int
	// TenantRequests is one tenant's part of Requests. On a small machine that is all, because a quarter would leave
	// too few requests in flight.
	TenantRequests int
	// StreamWindow is what HTTP/2 buffers for each stream, outside the budgets.
	StreamWindow int
	// Oversize is the size of a publish above which its rate is limited, or 0 if no publish is too large for the limit.
	// Up to 25 copies of such bodies exist at once.
	Oversize int
}

// PlanFor divides a limit. Each size has a cap, above which more memory gains nothing. No limit gives the caps.
func PlanFor(l Limit) Plan {
	share := func(divisor, most int64) int64 {
		if l.Bytes == 0 {
			return most
		}
		return min(int64(min(max(l.Bytes, LeastBytes), 1<<50))/divisor, most)
	}
	// The memtable's share doubles for the memory above 512 MiB, because no other size matters as much for throughput:
	// half of its cap means a fifth less with large bodies.
	memTable := max(share(32, 64*mib), share(16, 80*mib)-16*mib)
	oversize := 0
	if l.Bytes != 0 && l.Bytes < 1<<30 {
		oversize = int(max(l.Bytes/64, 8*mib))
	}
	return Plan{
		MemTable: memTable, BlockCache: share(16, 64*mib),
		LogCache: share(32, 64*mib), LogIndex: share(32, 40*mib),
		Replication:  share(16, 256*mib),
		DedupFilters: share(32, 64*mib),
		Requests:     int(share(32, 256*mib)), TenantRequests: int(share(32, 64*mib)),
		Merge:        share(64, 64*mib),
		StateWorkers: int(share(32*mib, 64)),
		StreamWindow: int(share(2048, mib)),
		Oversize:     oversize,
	}
}

// OutsideGo returns the most memory that the store takes from the C library. The store's cache holds the room of two
// memtables, and gives its own room to a third. Without cgo, all of that is in Go's heap.
func (p Plan) OutsideGo() uint64 {
	if !cgo {
		return 0
	}
	return uint64(max(p.BlockCache, p.MemTable) + 3*p.MemTable)
}
