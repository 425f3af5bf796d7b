// Package fakelog is a Raft log in memory, for the tests of a store that refers to bodies. It compacts as early as the
// store allows, so a reference that is released too soon fails at its next read.
package fakelog

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tierq/tierq/queue/store"
)

// Log implements store.Log for one replica of each shard. The zero value is empty. Safe for concurrent use.
type Log struct {
	mu       sync.Mutex
	commands map[entry][]byte
	applied  map[uint64]uint64
	retained map[uint64][]store.IndexRange
	refusing bool
}

type entry struct{ shard, index uint64 }

// Append adds the entry that a shard applies next, and compacts those before it.
func (l *Log) Append(shard, index uint64, command []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.initLocked()
	l.commands[entry{shard, index}], l.applied[shard] = slices.Clone(command), index-1
	l.compactLocked(shard)
}

func (l *Log) initLocked() {
	if l.commands == nil {
		l.commands, l.applied, l.retained = map[entry][]byte{}, map[uint64]uint64{}, map[uint64][]store.IndexRange{}
	}
}

func (l *Log) compactLocked(shard uint64) {
	maps.DeleteFunc(l.commands, func(e entry, _ []byte) bool {
		return e.shard == shard && e.index <= l.applied[shard] && !l.retainsLocked(e)
	})
}

func (l *Log) retainsLocked(e entry) bool {
	return slices.ContainsFunc(l.retained[e.shard], func(r store.IndexRange) bool {
		return r.First <= e.index && e.index <= r.Last
	})
}

// Refuse sets whether Retain fails.
func (l *Log) Refuse(refusing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusing = refusing
}

// Retained returns the indexes of a shard's retained entries, ascending.
func (l *Log) Retained(shard uint64) (indexes []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := range l.commands {
		if e.shard == shard && l.retainsLocked(e) {
			indexes = append(indexes, e.index)
		}
	}
	slices.Sort(indexes)
	return indexes
}

// Change replaces the command of an entry. nil loses the entry.
func (l *Log) Change(shard, index uint64, command []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commands[entry{shard, index}] = command
}

// Retain implements store.Log.
func (l *Log) Retain(shard, _ uint64, entries store.IndexRange) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusing || l.commands[entry{shard, entries.Last}] == nil {
		return false
	}
	covered := func(r store.IndexRange) bool { return entries.First <= r.First && r.Last <= entries.Last }
	l.retained[shard] = append(slices.DeleteFunc(l.retained[shard], covered), entries)
	return true
}

// SetRetained implements store.Log.
func (l *Log) SetRetained(shard, _ uint64, ranges []store.IndexRange) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.initLocked()
	l.retained[shard] = slices.Clone(ranges)
	l.compactLocked(shard)
}

// Command implements store.Log.
func (l *Log) Command(shard, _, index uint64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if command := l.commands[entry{shard, index}]; command != nil {
		return command, nil
	}
	return nil, store.Damaged(fmt.Errorf("entry %d of shard %d is gone", index, shard))
}

// Verify implements store.Log. It finds only an entry that Change has lost.
func (l *Log) Verify(shard, replica uint64, entries store.IndexRange, _ func(int) error) error {
	for _, index := range l.Retained(shard) {
		if _, err := l.Command(shard, replica, index); err != nil && entries.First <= index && index <= entries.Last {
			return err
		}
	}
	return nil
}
