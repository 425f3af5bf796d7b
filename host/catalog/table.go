package catalog

import (
	"cmp"
	"iter"

	"github.com/tidwall/btree"
)

// table is an ordered map whose forks share their nodes. The zero value is empty.
type table[K cmp.Ordered, V any] struct{ btree.Map[K, V] }

// fork returns a table that may be changed while t is read. Nobody may change t afterwards.
func (t table[K, V]) fork() table[K, V] { return table[K, V]{*t.Copy()} }

// at returns the zero value for a missing key.
func (t *table[K, V]) at(key K) V {
	value, _ := t.Get(key)
	return value
}

func (t *table[K, V]) has(key K) bool {
	_, ok := t.Get(key)
	return ok
}

func (t *table[K, V]) from(first K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { t.Ascend(first, yield) }
}

// shardSet is an ordered set of shards.
type shardSet = table[uint64, struct{}]

func include(set *shardSet, shard uint64, in bool) {
	switch had := set.has(shard); {
	case in && !had:
		set.Set(shard, struct{}{})
	case !in && had:
		set.Delete(shard)
	}
}

// listTable is list for a table.
func listTable[V any](t *table[uint64, V], record func(*encoder, V)) []byte {
	if t.Len() == 0 {
		return nil
	}
	e := &encoder{}
	e.u32(uint32(t.Len()))
	for _, v := range t.Scan {
		record(e, v)
	}
	return e.b
}
