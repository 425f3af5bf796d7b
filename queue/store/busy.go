package store

import (
	"bytes"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// MessageKind is the first byte of the keys that hold a shard's messages: most of its bytes, written once and in
// ascending order. The store keeps these keys of a busy shard in tables of their own. It decides nothing else.
const MessageKind = 0x02

// busyBytes is the score from which on a shard is busy. A shard that writes half of it between flushes stays busy.
const busyBytes = 2 << 20

// busyShards knows which incarnations have written many messages lately, and tells Pebble to cut tables around them.
//
// A flushed table that holds a shard's meta record, new messages and counts spans all older messages of the shard, so
// a compaction would write those again. A table of new messages alone overlaps nothing, and moves down unread.
// Each cut costs two small tables in a flush, so quiet shards get none.
type busyShards struct {
	mu sync.Mutex // Pebble calls under its own lock: take no other lock under mu
	// scores holds the bytes of messages by the prefix of their incarnation. Each flush halves them.
	scores map[[prefixLen]byte]int
}

// messageBytes is what a relative key with a value of n bytes adds to a score.
func messageBytes(key []byte, n int) int {
	if len(key) == 0 || key[0] != MessageKind {
		return 0
	}
	return prefixLen + len(key) + n
}

// wrote adds to a score. Call it before the commit, which may begin a flush.
func (b *busyShards) wrote(sp *space, n int) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.scores == nil {
		b.scores = make(map[[prefixLen]byte]int)
	}
	b.scores[[prefixLen]byte(sp.prefix)] += n
}

// flushed halves the scores, and forgets those that hardly count.
func (b *busyShards) flushed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for prefix, score := range b.scores {
		if score < busyBytes/16 {
			delete(b.scores, prefix)
		} else {
			b.scores[prefix] = score / 2
		}
	}
}

// nextCut is a pebble.SpanPolicyFunc. It returns the first place above start at which the messages of a busy shard
// begin or end, or nil. A flush or compaction ends its table there, and asks again.
func (b *busyShards) nextCut(start []byte) (_ pebble.SpanPolicy, cut []byte, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for prefix, score := range b.scores {
		if score < busyBytes {
			continue
		}
		for _, kind := range [...]byte{MessageKind, MessageKind + 1} {
			key := append(prefix[:], kind)
			if bytes.Compare(key, start) > 0 && (cut == nil || bytes.Compare(key, cut) < 0) {
				cut = key
			}
		}
	}
	return pebble.SpanPolicy{}, cut, nil
}
