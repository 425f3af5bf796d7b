package engine

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// A host counts as busy if its log has written busyBytes in the last two to three seconds.
	busyBytes = 8 << 20
	// updateBytes is the cost that is added for each save of a replica's entries, so many small commands count as load
	// too.
	updateBytes = 4 << 10
	// startBytes is the cost that is added for the start of a replica. A start writes almost nothing, but opening the
	// state and electing a leader take about as much CPU as a write of this size.
	startBytes = 256 << 10
)

// writeLoad sums what the engine has saved in each of the last seconds. The zero value is ready, and safe for
// concurrent use.
type writeLoad struct {
	mu     sync.Mutex
	second int64  // the second of uptime that bytes[0] counts
	bytes  [3]int // newest first
}

// add counts one save of the engine, whose commands have the given size.
func (l *writeLoad) add(now time.Duration, updates []raftpb.Update, bytes int) {
	for i := range updates {
		if len(updates[i].EntriesToSave) > 0 {
			bytes += updateBytes
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	l.bytes[0] += bytes
}

func (l *writeLoad) isHigh(now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	return l.bytes[0]+l.bytes[1]+l.bytes[2] >= busyBytes
}

func (l *writeLoad) advanceLocked(now time.Duration) {
	second := int64(now / time.Second)
	for range min(second-l.second, int64(len(l.bytes))) {
		l.bytes = [3]int{0, l.bytes[0], l.bytes[1]}
	}
	l.second = max(l.second, second)
}

// Busy reports whether the host has lately written so much, or started so many replicas, that its load may explain a
// late commit.
func (e *Engine) Busy() bool { return e.progress.load.isHigh(e.Tasks.Uptime()) }
