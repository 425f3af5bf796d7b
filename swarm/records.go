package swarm

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// record is what a host remembers of its replica of a shard. Part of the format.
type record struct {
	Replica uint64    `json:"replica"`
	Since   time.Time `json:"since"`

	// These fields describe the replica at its last comparison.
	Compared   time.Time `json:"compared,omitzero"`
	Index      uint64    `json:"index,omitempty"`
	Root       string    `json:"root,omitempty"`
	Checkpoint uint64    `json:"checkpoint,omitempty"`
	Recovery   uint64    `json:"recovery,omitempty"`
	Version    string    `json:"version,omitempty"`

	// Needed is since when the replica needs a round, and Wanted says that the round should come soon.
	Needed time.Time `json:"needed,omitzero"`
	Wanted bool      `json:"wanted,omitempty"`
	// Copy says that the state came from another replica, and that not all replicas have agreed since.
	Copy bool `json:"copy,omitempty"`
	// Healed is the time of the last heal that was granted before the state was replaced. That grant is used up.
	Healed time.Time `json:"healed,omitzero"`
	// Flawed says that a round has judged a fault of this replica.
	Flawed   bool      `json:"flawed,omitempty"`
	Scrubbed time.Time `json:"scrubbed,omitzero"`

	// These fields describe the shard, so they outlive a rebuild. Alarm lasts until a round is equal.
	Last  Report `json:"last,omitzero"`
	Alarm bool   `json:"alarm,omitempty"`
	Heal  heal   `json:"heal,omitzero"`
}

// heal is a shard's last automatic repair.
type heal struct {
	At       time.Time `json:"at"`
	Replicas []uint64  `json:"replicas"`
}

// records keeps one file for each shard. A record that cannot be written stays in force, and is written later.
type records struct {
	dir     string
	onError func(error)

	filesMu sync.Mutex // taken before mu
	failing bool       // the last write failed

	mu      sync.Mutex
	byShard map[uint64]record
	dirty   map[uint64]bool
}

func loadRecords(dir string, onError func(error)) *records {
	rs := &records{dir: dir, onError: onError, byShard: map[uint64]record{}, dirty: map[uint64]bool{}}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		onError(err)
	}
	for _, e := range entries {
		shard, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), ".json"), 10, 64)
		if err != nil {
			continue
		}
		var r record
		raw, err := os.ReadFile(rs.path(shard))
		if err == nil {
			err = json.Unmarshal(raw, &r)
		}
		if err != nil {
			onError(fmt.Errorf("read %s: %w", rs.path(shard), err))
			r = record{}
		}
		rs.byShard[shard] = r
	}
	return rs
}

func (rs *records) path(shard uint64) string {
	return filepath.Join(rs.dir, strconv.FormatUint(shard, 10)+".json")
}

func (rs *records) shards() []uint64 {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.Sorted(maps.Keys(rs.byShard))
}

// get returns a copy, whose slices must not be changed.
func (rs *records) get(shard uint64) record {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.byShard[shard]
}

// change changes a record in memory.
func (rs *records) change(shard uint64, f func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.byShard[shard]
	f(&r)
	rs.byShard[shard], rs.dirty[shard] = r, true
}

func (rs *records) saveAll() {
	for _, shard := range rs.shards() {
		rs.save(shard)
	}
}

// save writes a record that has changed.
func (rs *records) save(shard uint64) {
	rs.filesMu.Lock()
	defer rs.filesMu.Unlock()
	rs.mu.Lock()
	r, dirty := rs.byShard[shard], rs.dirty[shard]
	delete(rs.dirty, shard)
	rs.mu.Unlock()
	if !dirty {
		return
	}
	err := rs.write(shard, r)
	if err != nil {
		rs.change(shard, func(*record) {})
		if !rs.failing {
			rs.onError(err)
		}
	}
	rs.failing = err != nil
}

// write syncs only a record that a verdict depends on. The loss of any other record costs one early round.
func (rs *records) write(shard uint64, r record) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(rs.dir, 0o700); err != nil {
		return err
	}
	next := filepath.Join(rs.dir, "next")
	if err := os.WriteFile(next, raw, 0o600); err != nil {
		return err
	}
	if !r.Copy && !r.Alarm && time.Since(r.Heal.At) > healEvery {
		return os.Rename(next, rs.path(shard))
	}
	if err := syncPath(next); err != nil {
		return err
	}
	return errors.Join(os.Rename(next, rs.path(shard)), syncPath(rs.dir))
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (rs *records) remove(shard uint64) {
	rs.filesMu.Lock()
	defer rs.filesMu.Unlock()
	rs.mu.Lock()
	delete(rs.byShard, shard)
	delete(rs.dirty, shard)
	rs.mu.Unlock()
	if err := os.Remove(rs.path(shard)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		rs.onError(err)
	}
}
