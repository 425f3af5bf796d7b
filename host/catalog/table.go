package catalog

import (
	"cmp"
	"iter"

	"github.com/tidwall/btree"
)

// table is an ordered map whose forks share their nodes. The zero value is empty.
//
// The tree holds the values as any. Go would otherwise compile the whole tree for each V, and again in every package
// that uses a View.
type table[K cmp.Ordered, V any] struct{ tree btree.Map[K, any] }

func (t *table[K, V]) Len() int           { return t.tree.Len() }
func (t *table[K, V]) Keys() []K          { return t.tree.Keys() }
func (t *table[K, V]) Set(key K, value V) { t.tree.Set(key, value) }

// Load is a faster Set for keys that come in order.
func (t *table[K, V]) Load(key K, value V) { t.tree.Load(key, value) }

func (t *table[K, V]) Get(key K) (V, bool)    { return typed[V](t.tree.Get(key)) }
func (t *table[K, V]) Delete(key K) (V, bool) { return typed[V](t.tree.Delete(key)) }

func typed[V any](stored any, found bool) (V, bool) {
	value, _ := stored.(V)
	return value, found
}

func (t *table[K, V]) Ascend(first K, yield func(K, V) bool) {
	t.tree.Ascend(first, func(key K, value any) bool { return yield(key, value.(V)) })
}

func (t *table[K, V]) Min() (K, V, bool) {
	key, stored, _ := t.tree.Min()
	value, ok := stored.(V)
	return key, value, ok
}

func (t *table[K, V]) Scan(yield func(K, V) bool) {
	t.tree.Scan(func(key K, value any) bool { return yield(key, value.(V)) })
}

func (t *table[K, V]) Values() []V {
	values := make([]V, 0, t.Len())
	for _, value := range t.tree.Scan {
		values = append(values, value.(V))
	}
	return values
}

// fork returns a table that may be changed while t is read. Nobody may change t afterwards.
func (t table[K, V]) fork() table[K, V] { return table[K, V]{*t.tree.Copy()} }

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
