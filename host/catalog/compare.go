package catalog

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
)

// LevelCompare is the level from which the catalog's replicas are compared. Every host then knows what a quarantined
// replica of the catalog is, and lists the same records for the same state.
const LevelCompare = LevelMessageMoves

// Checkpoint returns a command that changes nothing in a catalog of LevelCompare. Each replica passes its state after
// that command to Machine.OnCheckpoint.
func Checkpoint() Command { return &RaiseLevel{Level: LevelCompare} }

func isCheckpoint(c Command) bool {
	raise, ok := c.(*RaiseLevel)
	return ok && raise.Level == LevelCompare
}

// The kinds of records. A key is a kind and a big-endian id. They are part of the format; do not renumber.
const (
	recordFleet = 0x10 + iota
	recordHost
	recordQueue
	recordShard
	recordCreation
	recordTenant
	recordToken
	recordSection
)

const recordKeyBytes = 9

// Records calls yield with the view's records in the order of their keys, beginning at a key, and returns the first
// error of yield. Views with the same records have the same encoding. A secret appears only as its hash, because
// records are shown to operators. Key and value are valid only during the call.
func (v *View) Records(from []byte, yield func(key, value []byte) error) error {
	var start [recordKeyBytes]byte
	copy(start[:], from)
	key := make([]byte, recordKeyBytes)
	for kind := max(start[0], recordFleet); kind >= recordFleet && kind <= recordSection; kind++ {
		first := uint64(0)
		if kind == start[0] {
			first = binary.BigEndian.Uint64(start[1:])
		}
		for id, value := range v.d.recordsOf(kind, first) {
			key[0] = kind
			if binary.BigEndian.PutUint64(key[1:], id); bytes.Compare(key, from) < 0 {
				continue
			}
			if err := yield(key, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordsOf yields the records of a kind by id. It may leave out those below first.
func (d *data) recordsOf(kind byte, first uint64) iter.Seq2[uint64, []byte] {
	switch kind {
	case recordFleet:
		return encoded(maps.All(map[uint64]*data{0: d}), (*encoder).fleetRecord)
	case recordHost:
		return encoded(ascending(d.hosts), (*encoder).host)
	case recordQueue:
		return encoded(d.queues.from(first), func(e *encoder, q *Queue) { e.queue(*q) })
	case recordShard:
		return encoded(d.placements.from(first), (*encoder).placement)
	case recordCreation:
		return encoded(d.created.from(first), (*encoder).u64)
	case recordTenant:
		return encoded(d.tenants.from(first), (*encoder).tenant)
	case recordToken:
		return encoded(d.accessTokens.from(first), func(e *encoder, t AccessToken) {
			t.Hash = sha256.Sum256(t.Hash[:])
			e.accessToken(t)
		})
	}
	bodies := map[uint64][]byte{}
	for _, s := range d.sections() {
		bodies[uint64(s.tag)] = s.body
	}
	return encoded(ascending(bodies), (*encoder).hash)
}

func (e *encoder) fleetRecord(d *data) {
	e.u64(d.version)
	e.u64(d.nextShard)
	e.u64(d.nextQueue)
	e.b = append(e.b, d.fleet[:]...)
	e.hash(d.macKey[:])
}

func (e *encoder) hash(b []byte) {
	sum := sha256.Sum256(b)
	e.b = append(e.b, sum[:]...)
}

func ascending[V any](m map[uint64]V) iter.Seq2[uint64, V] {
	return func(yield func(uint64, V) bool) {
		for _, id := range slices.Sorted(maps.Keys(m)) {
			if !yield(id, m[id]) {
				return
			}
		}
	}
}

func encoded[V any](all iter.Seq2[uint64, V], encode func(*encoder, V)) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		e := &encoder{}
		for id, v := range all {
			e.b = e.b[:0]
			if encode(e, v); !yield(id, e.b) {
				return
			}
		}
	}
}

// RecordBytes estimates the size of Records from their number.
func (v *View) RecordBytes() uint64 {
	const usualBytes = 128
	return uint64(len(v.d.hosts)+v.d.queues.Len()+v.d.placements.Len()) * usualBytes
}

// DescribeKey names a key of Records, as in "queue 7".
func DescribeKey(key []byte) string {
	if len(key) != recordKeyBytes || key[0] < recordFleet || key[0] > recordSection {
		return fmt.Sprintf("unknown key %x", key)
	}
	if key[0] == recordFleet {
		return "fleet"
	}
	names := [...]string{"host", "queue", "shard", "creation", "tenant", "token", "section"}
	return fmt.Sprintf("%s %d", names[key[0]-recordHost], binary.BigEndian.Uint64(key[1:]))
}

// DescribeValue decodes a value of Records for a person. It takes any bytes.
func DescribeValue(key, value []byte) string {
	d, text := &decoder{b: value}, ""
	switch {
	case len(key) == 0:
	case key[0] == recordFleet:
		text = fmt.Sprintf("version=%d next_shard=%d next_queue=%d", d.u64(), d.u64(), d.u64())
	case key[0] == recordHost:
		text = fmt.Sprintf("%+v", d.host())
	case key[0] == recordQueue:
		q := d.queue()
		text = fmt.Sprintf("%s/%s replicas=%d witnesses=%d shards=%v options=%+v", q.Tenant, q.Name, q.Replicas,
			q.Witnesses, q.Shards, q.Options)
	case key[0] == recordShard:
		text = fmt.Sprintf("%+v", d.placement())
	case key[0] == recordCreation:
		text = fmt.Sprintf("queue=%d", d.u64())
	case key[0] == recordTenant:
		text = fmt.Sprintf("%+v", d.tenant())
	case key[0] == recordToken:
		t := d.accessToken()
		text = fmt.Sprintf("name=%q tenant=%s roles=%v", t.Name, t.Tenant, t.Roles)
	}
	if text == "" || d.err != nil {
		return fmt.Sprintf("%x", value)
	}
	return text
}

// Check returns the first broken invariant of State.
func (v *View) Check() error { return (&State{d: v.d}).Check() }

// Replacing returns v for the readers of a view that may be wrong, and so may have a greater version. The result tells
// those readers that anything may have changed.
func (v *View) Replacing(wrong *View) *View {
	out := &View{d: v.d}
	out.d.history = history{tenants: v.d.version}
	if wrong.d.version >= v.d.version {
		out.d.history = history{tenants: wrong.d.version + 1, replaced: wrong.d.version}
	}
	return out
}

// Supersedes says whether the view is to be used in place of one with a version: it is newer, or Replacing that view.
func (v *View) Supersedes(version uint64) bool {
	return v.d.version > version || v.d.history.replaces(version)
}
