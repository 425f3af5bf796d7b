package lifecycle

import (
	"math"
	"time"

	"github.com/tierq/tierq/wal"
)

const (
	// sparseSlack is how many retained bytes a shard may have beyond twice its messages, before the few messages that
	// hold those entries are spilled.
	sparseSlack = 8 << 20
	// notedBytes is the size from which a shard's retained entries are looked at in each round, although Raft still
	// has them all.
	notedBytes = 1 << 20
	// spillAll is the target of a shard that is to keep no reference.
	spillAll = math.MaxUint64
)

// bodyAge tells which of a shard's references have aged, without a time for each. It notes the newest referenced index
// once in each period, so a body is due after one to two periods.
type bodyAge struct {
	notedAt    time.Time
	noted, due uint64
}

// dueIndex returns the index up to which references are older than the period.
func (a *bodyAge) dueIndex(now time.Time, period time.Duration, newest uint64) uint64 {
	if now.Sub(a.notedAt) >= period {
		a.notedAt, a.noted, a.due = now, newest, a.noted
	}
	return a.due
}

// spillCase is what decides how far one shard is spilled.
type spillCase struct {
	wal.Retention
	aged uint64 // the index up to which references have aged
	// storedBytes is the size of the shard's messages. It is known only for a replica that runs.
	storedBytes uint64
	running     bool
	// unwanted says that the replica is cold, or that references are turned off.
	unwanted bool
	// overLimit says that the retained entries of all shards exceed their limit.
	overLimit bool
}

// target returns the index up to which a shard's references are to be spilled. The index 0 only notes the references
// that consumers have removed. The second result is false if even that can wait.
func (c spillCase) target() (upTo uint64, due bool) {
	sparse := c.running && uint64(c.CompactedBytes) > 2*c.storedBytes+sparseSlack
	switch {
	case c.unwanted:
		return spillAll, true
	case c.overLimit || sparse: // Spilling an entry that Raft still has would free nothing.
		return max(c.aged, c.CompactedTo), true
	}
	return c.aged, c.aged > 0 || c.CompactedBytes > 0 || c.Bytes >= notedBytes
}

// flushInterval returns how long freed entries may wait for a flush of the store that happens anyway. Each flush shows
// in the latency, so the spiller forces one only as often as the log's size asks for.
func flushInterval(sizes wal.Sizes, limit int64) time.Duration {
	switch {
	case sizes.RetainedBytes > limit:
		return 0
	case sizes.RetainedBytes > limit/2:
		return time.Second
	case sizes.CompactedBytes > 0:
		return 10 * time.Second
	}
	return time.Minute
}
