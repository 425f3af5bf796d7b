package monitor

import (
	"maps"
	"slices"
	"sync"
)

// maxNews bounds the shards of a News that nobody takes.
const maxNews = 1 << 18

// News collects the shards that may have gone cold with another state. The zero value is ready, and safe for concurrent
// use.
type News struct {
	mu     sync.Mutex
	shards map[uint64]struct{} // nil: all shards are news
}

// Add does not block.
func (n *News) Add(shards ...uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shards == nil || len(n.shards) > maxNews {
		n.shards = nil
		return
	}
	for _, shard := range shards {
		n.shards[shard] = struct{}{}
	}
}

// take returns the shards that were added since the last call. known is false if that may be any shard.
func (n *News) take() (shards []uint64, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	shards, known = slices.Collect(maps.Keys(n.shards)), n.shards != nil
	n.shards = map[uint64]struct{}{}
	return shards, known
}
