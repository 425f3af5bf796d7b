package store

import (
	"bytes"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// MessageKind is the first byte of the keys that hold a shard's messages: most of its bytes, written once and in
// ascending order. The store keeps these keys of a busy shard in tables of their own, and only their values may
// have references.
const MessageKind = 0x02

const (
	// busyBytes is the score from which on a kind is busy. One that gets half of it between flushes stays busy.
	busyBytes = 2 << 20
	// fewBytes of a kind in one batch do not count, unless they are messages. So the records that each command writes
	// get no scores.
	fewBytes = 256
)

// busyKinds knows which kinds of keys in which incarnations were written much lately, and tells Pebble to cut tables
// around them.
//
// A flushed table that holds a shard's meta record, new messages and counts spans all older messages of the shard, so
// a compaction would write those again. A table of new messages alone overlaps nothing, and moves down unread. The
// same holds for parked messages, and for the indexes that are in order of time or address.
// Each cut costs two small tables in a flush, so quiet shards get none.
//
// Dozens of equally loaded shards gain nothing, because Pebble merges their tables anyway.
type busyKinds struct {
	mu sync.Mutex // Pebble calls under its own lock: take no other lock under mu
	// scores holds the bytes that were set. Each flush halves them.
	scores map[kindPrefix]int
}

// kindBytes counts what a batch sets, by the first byte of the relative key. Greater kinds are never busy.
type kindBytes [32]int

func (k *kindBytes) add(key []byte, valueBytes int) {
	if len(key) > 0 && int(key[0]) < len(k) {
		k[key[0]] += prefixLen + len(key) + valueBytes
	}
}

// wrote adds to the scores. Call it before the commit, which may begin a flush.
func (b *busyKinds) wrote(sp *space, set *kindBytes) {
	for kind, n := range set {
		if n >= fewBytes || n > 0 && kind == MessageKind {
			var k kindPrefix
			k[copy(k[:], sp.prefix)] = byte(kind)
			b.raise(k, n)
		}
	}
}

func (b *busyKinds) raise(k kindPrefix, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.scores == nil {
		b.scores = make(map[kindPrefix]int)
	}
	b.scores[k] += n
}

// flushed halves the scores, and forgets those that hardly count.
func (b *busyKinds) flushed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k, score := range b.scores {
		if score < busyBytes/16 {
			delete(b.scores, k)
		} else {
			b.scores[k] = score / 2
		}
	}
}

// nextCut is a pebble.SpanPolicyFunc. It returns the first place above start at which a busy kind begins or ends, or
// nil. A flush or compaction ends its table there, and asks again.
func (b *busyKinds) nextCut(start []byte) (_ pebble.SpanPolicy, cut []byte, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k, score := range b.scores {
		if score < busyBytes {
			continue
		}
		for range 2 {
			if bytes.Compare(k[:], start) > 0 && (cut == nil || bytes.Compare(k[:], cut) < 0) {
				cut = append(cut[:0], k[:]...)
			}
			k[prefixLen]++
		}
	}
	return pebble.SpanPolicy{}, cut, nil
}
