package moves

import (
	"slices"
	"sync/atomic"

	"github.com/tierq/tierq/host/catalog"
)

// windowShards is how many shards of one need a plan has beside those that run.
const windowShards = 256

// window picks the shards that a plan looks at, so that a plan costs the same however many shards need a move.
type window struct {
	from [catalog.Needs]atomic.Uint64 // by need
}

// of returns all shards with a need if they are few. Otherwise the warm ones come first, and then the window's.
func (w *window) of(v *catalog.View, n catalog.Need, warm func() []uint64) (shards []uint64) {
	if v.CountNeeding(n) <= windowShards {
		return v.Needing(n, 0, windowShards)
	}
	running := warm()
	for _, shard := range running {
		if v.Needs(shard, n) {
			shards = append(shards, shard)
		}
	}
	for _, shard := range w.cold(v, n) {
		if _, runs := slices.BinarySearch(running, shard); !runs {
			shards = append(shards, shard)
		}
	}
	return shards
}

func (w *window) cold(v *catalog.View, n catalog.Need) []uint64 {
	if shards := v.Needing(n, w.from[n].Load(), windowShards); len(shards) > 0 {
		return shards
	}
	return v.Needing(n, 0, windowShards)
}

// advance goes on to the next shards of each need of which no move begins, so that blocked moves do not hold the others
// up.
func (w *window) advance(v *catalog.View, begin []catalog.Planned) {
	for n := range catalog.Needs {
		begins := slices.ContainsFunc(begin, func(m catalog.Planned) bool { return v.Needs(m.Shard, n) })
		if shards := w.cold(v, n); len(shards) > 0 && !begins {
			w.from[n].Store(shards[len(shards)-1] + 1)
		}
	}
}
