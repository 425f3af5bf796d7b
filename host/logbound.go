package host

import (
	"cmp"
	"math/bits"
	"slices"
)

// logBound is the most bytes of entries that a host's Raft log keeps (DESIGN.md#the-size-of-the-log).
type logBound int64

// The bounds of Config.MaxLogBytes, and of its default.
const (
	LeastLogBytes   = 4 << 20
	defaultLogBytes = 2 << 30
	defaultLogShare = 8 // of the disk
)

// newLogBound returns the configured bound, or else the default for a disk. A size of 0 is unknown.
func newLogBound(configured, diskBytes uint64) logBound {
	switch {
	case configured != 0:
		return logBound(min(configured, 1<<60))
	case diskBytes == 0:
		return defaultLogBytes
	}
	return logBound(max(LeastLogBytes, min(defaultLogBytes, diskBytes/defaultLogShare)))
}

// segmentBytes is the size of the log's files: a power of two, and small beside the bound.
func (b logBound) segmentBytes() int64 {
	return min(max(int64(1)<<(bits.Len64(uint64(b/16))-1), 1<<20), 64<<20)
}

// heldBytes is how much of the bound the logs may take that are held for fetches.
func (b logBound) heldBytes() int64 { return int64(b) / 4 * 3 }

// quietBytes is the growth of the log in 10 s below which a host is quiet. Each cut flushes the store, and under more
// traffic the further cuts of a quiet host would show in the latency.
func (b logBound) quietBytes() int64 { return min(int64(b)/64, 2<<20) }

// A cutDepth says whom a cut may leave behind. Such a replica then needs a state in place of entries.
type cutDepth int

const (
	pastNobody  cutDepth = iota // only entries that every full replica has applied go
	pastAway                    // a replica that does not run, or whose host is silent
	pastRunning                 // also a replica that catches up
	cutDepths
)

// logLimits say how many bytes may be removable at each depth before the log is cut that deep.
type logLimits struct {
	atDepth [cutDepths]int64
	// leastCut is the gain below which a shard is not worth a snapshot.
	leastCut int64
}

// limits returns the limits of a host that holds so many bytes for fetches. A quiet host has time for more cuts.
func (b logBound) limits(heldBytes int64, quiet, lowDisk bool) logLimits {
	n := int64(b)
	l := logLimits{atDepth: [...]int64{n / 4, n / 2, n - min(heldBytes, b.heldBytes())}}
	switch {
	case lowDisk:
		l.atDepth = [...]int64{n / 128, n / 16, n / 4}
	case quiet:
		l.atDepth[pastNobody], l.leastCut = n/64, min(n/256, 1<<20)
	}
	return l
}

// A shardLog is what a cut could remove from one replica's log: the bytes up to an index, by depth.
type shardLog struct {
	shard uint64
	index [cutDepths]uint64
	bytes [cutDepths]int64
}

// A plannedCut removes at least so many bytes from a shard's log, and no entry above maxIndex.
type plannedCut struct {
	shard, maxIndex uint64
	bytes           int64
}

// plan returns the cuts of the greatest depth whose limit is passed. They go together, so that one flush of the store
// serves all, and whole segments become free. The shards that are cut keep a quarter of the limit between them, each in
// proportion to its log. Small logs are left alone as long as they sum to less than an eighth of the limit.
func (l logLimits) plan(logs []shardLog) (cuts []plannedCut) {
	for depth := cutDepths - 1; depth >= 0 && cuts == nil; depth-- {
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
			if rest <= limit/8 || bytes < l.leastCut && rest <= l.atDepth[pastAway]/2 {
				break
			}
			cuts = append(cuts, plannedCut{s.shard, s.index[depth], bytes - int64(kept*float64(bytes))})
			rest -= bytes
		}
	}
	return cuts
}
