package store

import (
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// damageLogEvery bounds the reports of known damage: Pebble meets it again with each retry.
const damageLogEvery = 10 * time.Second

// damageList holds the tables in which a read, a compaction or a scrub has met damage since Open.
type damageList struct {
	mu sync.Mutex
	// tables maps a table's path to the shards that were deleted since, and so have no keys in the table.
	tables map[string][]uint64
	logged time.Time
}

func (d *damageList) add(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tables == nil {
		d.tables = make(map[string][]uint64)
	}
	if _, ok := d.tables[path]; !ok {
		d.tables[path], d.logged = nil, time.Time{}
	}
}

func (d *damageList) count() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return int64(len(d.tables))
}

func (d *damageList) has(path string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.tables[path]
	return ok
}

func (d *damageList) leave(path string, shard uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.tables[path], shard) {
		d.tables[path] = append(d.tables[path], shard)
	}
}

func (d *damageList) hasLeft(path string, shard uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.tables[path], shard)
}

func (d *damageList) mayLog() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.logged) < damageLogEvery {
		return false
	}
	d.logged = time.Now()
	return true
}

// onlyDamaged removes the tables without known damage from a list.
func (s *Store) onlyDamaged(tables []pebble.SSTableInfo) []pebble.SSTableInfo {
	return slices.DeleteFunc(tables, func(t pebble.SSTableInfo) bool { return !s.damage.has(s.tablePath(t)) })
}

// DamagedTables counts the tables in which damage was met since the store was opened.
func (s *Store) DamagedTables() int { return int(s.damage.count()) }

// Suspect says whether a Scrub is due now: since the shard's last Scrub, damage was met in a table that the shard
// shares. Compactions of that table fail until its damaged shards are deleted. The call reads nothing from the disk.
func (h *Shard) Suspect() bool {
	if h.scrubbed.Load() == h.store.damage.count() {
		return false
	}
	tables, err := h.tables(h.space.Load())
	return err == nil && len(h.store.onlyDamaged(tables)) > 0
}
