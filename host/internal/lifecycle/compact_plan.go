package lifecycle

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/host/internal/storage"
)

// quietBytes returns the growth of the log in 10 s below which a host counts as quiet. A quiet host compacts more
// often. Each compaction flushes the store, which would show in the latency of a busier host.
func quietBytes(b storage.LogBound) int64 { return min(int64(b)/64, 2<<20) }

// compactionDepth says for which replicas a compaction still keeps entries. Any other replica then needs a snapshot.
type compactionDepth int

const (
	keepForAll     compactionDepth = iota // keep what any full replica has not applied
	keepForRunning                        // keep nothing for a replica that does not run, or whose host is silent
	keepForNone                           // keep nothing, not even for a replica that is catching up
	compactionDepths
)

// logLimits has a limit in bytes for each compactionDepth. A compaction of that depth begins when it could remove more
// bytes than the limit.
//
// Each limit counts only the entries that may be removed at its depth. A log that is kept for a lagging replica would
// otherwise trigger the compaction of all other shards at every check.
type logLimits struct {
	atDepth [compactionDepths]int64
	// minGain is the number of removable bytes below which a shard is not worth a snapshot.
	minGain int64
}

// limitsOf derives the limits from the log's bound. heldBytes is the size of the pinned logs. A quiet host has time for
// more compactions, and a host whose disk is nearly full needs them.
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

// without takes the entries that only the store needs out of the limit for the whole log. They have at most a fifth of
// the bound, so the limits of the lesser depths still fit.
func (l logLimits) without(retainedBytes int64, b storage.LogBound) logLimits {
	l.atDepth[keepForNone] -= min(retainedBytes, int64(b)/5)
	return l
}

// shardLog says what a compaction could remove from one replica's log at each compactionDepth: the last index, and the
// bytes.
type shardLog struct {
	shard uint64
	index [compactionDepths]uint64
	bytes [compactionDepths]int64
}

// plannedCompaction removes at least the given bytes from a shard's log, and no entry above maxIndex.
type plannedCompaction struct {
	shard, maxIndex uint64
	bytes           int64
}

// plan chooses which logs to compact, and by how much. It uses the greatest compactionDepth at which the removable
// bytes of all logs exceed the limit. The compactions run together, so that one flush of the store serves all of them,
// and whole segments of the Raft log become free.
//
// The compacted logs keep removable entries that add up to about a quarter of the limit, each log in proportion to its
// size. plan takes the largest logs first, and stops once the remaining ones add up to at most an eighth of the limit.
//
// The entries that are kept also let a witness that lags a little catch up from the log.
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
