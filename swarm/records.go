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

	starts uint64 // of the replica in this process
}

// waits says whether the replica needs a comparison.
func (r record) waits() bool { return r.Wanted || r.Copy || !r.Needed.IsZero() }

// matters says whether a cold replica must keep its record: for a verdict, or for a comparison ahead of the sweep.
func (r record) matters() bool {
	return r.Wanted || r.Copy || r.Alarm || r.Flawed || time.Since(r.Heal.At) <= healEvery
}

// lastChecks is what stays in memory of a cold replica's record: record.Compared and record.Scrubbed as Unix seconds.
type lastChecks struct{ compared, scrubbed uint32 }

func lastChecksOf(r record) lastChecks {
	return lastChecks{uint32(max(r.Compared.Unix(), 0)), uint32(max(r.Scrubbed.Unix(), 0))}
}

func (c lastChecks) record() (r record) {
	if c.compared != 0 {
		r.Compared = time.Unix(int64(c.compared), 0)
	}
	if c.scrubbed != 0 {
		r.Scrubbed = time.Unix(int64(c.scrubbed), 0)
	}
	return r
}

// heal is a shard's last automatic repair.
type heal struct {
	At       time.Time `json:"at"`
	Replicas []uint64  `json:"replicas"`
}

// records keeps one file for each shard that runs, or whose record matters. A record that cannot be written stays in
// force, and is written later.
type records struct {
	dir     string
	onError func(error)

	filesMu sync.Mutex // taken before mu
	failing bool       // the last write failed

	mu      sync.Mutex
	byShard map[uint64]record
	dirty   map[uint64]bool
	cold    map[uint64]lastChecks // of shards that are not in byShard
}

func loadRecords(dir string, onError func(error)) *records {
	rs := &records{dir: dir, onError: onError, byShard: map[uint64]record{}, dirty: map[uint64]bool{}}
	rs.cold = map[uint64]lastChecks{}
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
			// A power loss leaves an unsynced record cut short, or with zeros. No verdict depends on such a record.
			syntax, malformed := errors.AsType[*json.SyntaxError](err)
			if torn := malformed && (syntax.Offset == int64(len(raw)) || slices.Contains(raw, 0)); !torn {
				onError(fmt.Errorf("read %s: %w", rs.path(shard), err))
			}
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
	return rs.getLocked(shard)
}

func (rs *records) getLocked(shard uint64) record {
	if r, ok := rs.byShard[shard]; ok {
		return r
	}
	return rs.cold[shard].record()
}

// change changes a record in memory.
func (rs *records) change(shard uint64, f func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.getLocked(shard)
	f(&r)
	rs.putLocked(shard, r)
}

func (rs *records) putLocked(shard uint64, r record) {
	rs.byShard[shard], rs.dirty[shard] = r, true
	delete(rs.cold, shard)
}

// changeCold is change for a replica that may be cold. It makes no record that does not matter.
func (rs *records) changeCold(shard uint64, f func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.getLocked(shard)
	f(&r)
	if _, has := rs.byShard[shard]; has || r.matters() {
		rs.putLocked(shard, r)
	} else {
		rs.cold[shard] = lastChecksOf(r)
	}
}

// start notes the start of a replica. If the record is not that replica's, a new record is made and given to fill.
func (rs *records) start(shard, replica uint64, fill func(*record)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old := rs.getLocked(shard)
	if old.starts++; old.Replica == replica {
		rs.byShard[shard] = old
		return
	}
	r := record{Replica: replica, Since: time.Now(), Wanted: old.Wanted || old.Replica != 0,
		Last: old.Last, Alarm: old.Alarm, Heal: old.Heal, starts: old.starts}
	if old.Replica == 0 {
		r.Compared, r.Scrubbed = old.Compared, old.Scrubbed
	}
	fill(&r)
	rs.putLocked(shard, r)
}

// shed drops the record of a cold replica, unless the record matters or the replica has started since seen was read.
func (rs *records) shed(shard uint64, seen record) {
	rs.filesMu.Lock()
	defer rs.filesMu.Unlock()
	rs.mu.Lock()
	r := rs.getLocked(shard)
	keep := r.starts != seen.starts || r.matters()
	if !keep {
		rs.deleteLocked(shard)
		if c := lastChecksOf(r); c != (lastChecks{}) {
			rs.cold[shard] = c
		}
	}
	rs.mu.Unlock()
	if !keep {
		rs.removeFile(shard)
	}
}

// forgetCold drops the last checks of the shards that are gone.
func (rs *records) forgetCold(gone func(shard uint64) bool) {
	rs.mu.Lock()
	shards := slices.Collect(maps.Keys(rs.cold))
	rs.mu.Unlock()
	shards = slices.DeleteFunc(shards, func(shard uint64) bool { return !gone(shard) })
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, shard := range shards {
		delete(rs.cold, shard)
	}
}

func (rs *records) coldCount() int {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(rs.cold)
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
	return errors.Join(os.Rename(next, rs.path(shard)), syncPath(rs.dir), syncPath(filepath.Dir(rs.dir)))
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
	rs.deleteLocked(shard)
	rs.mu.Unlock()
	rs.removeFile(shard)
}

func (rs *records) deleteLocked(shard uint64) {
	delete(rs.byShard, shard)
	delete(rs.dirty, shard)
}

func (rs *records) removeFile(shard uint64) {
	if err := os.Remove(rs.path(shard)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		rs.onError(err)
	}
}
