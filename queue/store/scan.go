package store

import "sync"

const (
	// scanCacheBytes is by how much all scans together make the block cache grow.
	scanCacheBytes = 8 << 20
	trimStep       = 1 << 20
)

// scans counts what scans have added to the block cache.
type scans struct {
	mu    sync.Mutex
	added int64
}

// Scan marks a short read of data that is not wanted again; call end after it. Pebble cannot read past its cache, and a
// long row of such reads would fill all room that memtables have not taken. So end evicts as much as the read has
// added, cold blocks first.
func (sh *Shard) Scan() (end func()) {
	s := sh.store
	before := s.cache.Size()
	return func() {
		s.scans.mu.Lock()
		defer s.scans.mu.Unlock()
		size := s.cache.Size()
		if s.scans.added = min(max(s.scans.added+size-before, 0), size); s.scans.added > scanCacheBytes {
			s.scans.added -= size - s.trimCache(size-s.scans.added+scanCacheBytes/2)
		}
	}
}

// trimCache evicts blocks down to a size, and returns the size. The reservations of memtables are not known, so it
// reserves in steps.
func (s *Store) trimCache(to int64) int64 {
	size := s.cache.Size()
	for reserved := int64(0); size > to && reserved < s.cache.MaxSize(); reserved += trimStep {
		defer s.cache.Reserve(trimStep)()
		size = s.cache.Size()
	}
	return size
}
