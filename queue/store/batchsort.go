package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble searches the memtable for each write from the place of the write before. A batch that alternates between
// kinds of keys pays a whole search for each write, which costs far more than sorting and copying the batch.
const (
	// leastDescents is the number of descents from which on a batch is sorted.
	leastDescents = 16
	// descentBytes is how many bytes can be copied in the time that one descent costs.
	descentBytes = 8 << 10
)

// disorder tells whether a batch is worth sorting.
type disorder struct {
	last     [24]byte // the beginning of the last key
	descents int      // writes whose key is below the key before
	ranged   bool     // a range is deleted, so the order of all writes matters
}

// note takes the relative key of the next write.
func (d *disorder) note(key []byte) {
	var head [len(d.last)]byte
	if copy(head[:], key); bytes.Compare(head[:], d.last[:]) < 0 {
		d.descents++
	}
	d.last = head
}

func (d *disorder) worthSorting(size int) bool {
	return !d.ranged && d.descents >= max(leastDescents, size/descentBytes)
}

// write is one Set or Delete of a batch.
type write struct {
	key, value []byte
	isSet      bool
}

// sortKey has the 16 bytes of a key that follow its kind, so that most comparisons need no more.
type sortKey struct {
	high, low uint64
	write     int
}

// sorter is the memory of one sort.
type sorter struct {
	writes []write
	// byKind has a list for each first byte of a relative key. Most lists are in order already.
	byKind [256][]sortKey
}

var sorters = sync.Pool{New: func() any { return new(sorter) }}

// sorted returns a batch with the last write of each key, in order of key, and closes b.
func sorted(db *pebble.DB, b *pebble.Batch) *pebble.Batch {
	s := sorters.Get().(*sorter)
	for r := b.Reader(); ; {
		kind, key, value, ok, err := r.Next()
		if must(err); !ok {
			break
		}
		var head [17]byte
		copy(head[:], key[prefixLen:])
		k := sortKey{binary.BigEndian.Uint64(head[1:]), binary.BigEndian.Uint64(head[9:]), len(s.writes)}
		s.byKind[head[0]] = append(s.byKind[head[0]], k)
		s.writes = append(s.writes, write{key, value, kind == pebble.InternalKeyKindSet})
	}
	out := db.NewBatchWithSize(b.Len())
	for kind, keys := range &s.byKind {
		slices.SortFunc(keys, s.compare)
		for i, k := range keys {
			switch w := &s.writes[k.write]; {
			case i+1 < len(keys) && bytes.Equal(w.key, s.writes[keys[i+1].write].key):
			case w.isSet:
				must(out.Set(w.key, w.value, nil))
			default:
				must(out.Delete(w.key, nil))
			}
		}
		s.byKind[kind] = keys[:0]
	}
	clear(s.writes)
	s.writes = s.writes[:0]
	sorters.Put(s)
	must(b.Close())
	return out
}

func (s *sorter) compare(x, y sortKey) int {
	switch {
	case x.high != y.high:
		return cmp.Compare(x.high, y.high)
	case x.low != y.low:
		return cmp.Compare(x.low, y.low)
	}
	return cmp.Or(bytes.Compare(s.writes[x.write].key, s.writes[y.write].key), x.write-y.write)
}
