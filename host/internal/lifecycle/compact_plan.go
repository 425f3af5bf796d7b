package lifecycle

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/host/internal/storage"
)

// quietBytes is the growth of the log in 10 s below which a host is quiet. Each cut flushes the store, and under more
// traffic the further cuts of a quiet host would show in the latency.
func quietBytes(b storage.LogBound) int64 { return min(int64(b)/64, 2<<20) }

// A compactionDepth says whom a cut may leave behind. Such a replica then needs a state in place of entries.
type compactionDepth int

const (
	keepForAll     compactionDepth = iota // only entries that every full replica has applied go
	keepForRunning                        // a replica that does not run, or whose host is silent
	keepForNone                           // also a replica that catches up
	compactionDepths
)

// logLimits say how many bytes may be removable at each depth before the log is cut that deep.
type logLimits struct {
	atDepth [compactionDepths]int64
	// minGain is the gain below which a shard is not worth a snapshot.
	minGain int64
}

// limitsOf returns the limits of a host that holds so many bytes for fetches. A quiet host has time for more cuts.
func limitsOf(b storage.LogBound, heldBytes int64, quiet, lowDisk bool) logLimits {
	n := int64(b)
	l := logLimits{atDepth: [...]int64{n / 4, n / 2, n - min(heldBytes, b.HeldBytes())}}
	switch {
	case lowDisk:
		l.atDepth = [...]int64{n / 128, n / 16, n / 4}
	case quiet:
		l.atDepth[keepForAll], l.minGain = n/64, min(n/256, 1<<20)
	}
	return l
}

// A shardLog is what a cut could remove from one replica's log: the bytes up to an index, by depth.
type shardLog struct {
	shard uint64
	index [compactionDepths]uint64
	bytes [compactionDepths]int64
}

// A plannedCompaction removes at least so many bytes from a shard's log, and no entry above maxIndex.
type plannedCompaction struct {
	shard, maxIndex uint64
	bytes           int64
}

// plan returns the cuts of the greatest depth whose limit is passed. They go together, so that one flush of the store
// serves all, and whole segments become free. The shards that are cut keep a quarter of the limit between them, each in
// proportion to its log. Small logs are left alone as long as they sum to less than an eighth of the limit.
func (l logLimits) plan(logs []shardLog) (cuts []plannedCompaction) {
	for depth := compactionDepths - 1; depth >= 0 && cuts == nil; depth-- {
		var sum int64
		for _, s := range logs {
			sum += s.bytes[depth]
		}
		limit := l.atDepth[depth]
		if sum <= limit {
			continue
		}
		slices.SortFunc(logs, func(a, b shardLog) int { return cmp.Compare(b.bytes[depth], a.bytes[depth]) })
		kept, rest := float64(limit/4)/float64(sum), sum
		for _, s := range logs {
			bytes := s.bytes[depth]
			if rest <= limit/8 || bytes < l.minGain && rest <= l.atDepth[keepForRunning]/2 {
				break
			}
			cuts = append(cuts, plannedCompaction{s.shard, s.index[depth], bytes - int64(kept*float64(bytes))})
			rest -= bytes
		}
	}
	return cuts
}
