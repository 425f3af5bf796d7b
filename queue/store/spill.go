package store

import (
	"errors"
	"fmt"
	"sync"
)

const (
	// spillStepBytes is about how much one step of a spill copies. The shard's commits wait while a step is written.
	spillStepBytes = 1 << 20
	// spillStepKeys bounds the messages that one step looks at.
	spillStepKeys = 16 << 10
)

// spillStep is the whole values that one step has read, and the references that remain behind them.
type spillStep struct {
	space   *space // that was read
	values  scanPage
	indexes []uint64 // of each value's reference
	// No reference remains below nextAddress, and none to an entry below nextIndex.
	nextAddress, nextIndex uint64
	more                   bool
}

var spillSteps = sync.Pool{New: func() any { return new(spillStep) }}

// Spill takes one step towards freeing the log: it replaces the oldest references by whole values, as far as they are
// to entries up to an index, and notes which references are gone. With the index 0 it only notes. Readers see no
// change. Store.ReleaseEntries then lets the log drop the entries.
//
// Spill returns the bytes that it has written, and whether a further step has more to do. It may run beside the shard's
// writer, but not beside another Spill of the shard. ErrSuperseded says that the state was replaced or deleted
// meanwhile.
func (h *Shard) Spill(upTo uint64) (bytes int, more bool, err error) {
	t := h.tracker()
	if t == nil {
		return 0, false, nil
	}
	before := t.extent()
	if before.empty() {
		return 0, false, nil
	}
	step := spillSteps.Get().(*spillStep)
	defer spillSteps.Put(step)
	if err = step.read(h, before, upTo); err == nil && step.nextAddress != before.firstAddress {
		bytes, err = h.commitSpill(t, step)
	}
	if err != nil {
		return 0, false, fmt.Errorf("spill shard %d: %w", h.id, err)
	}
	return bytes, step.more, nil
}

// read walks the messages of an extent from its start.
func (s *spillStep) read(h *Shard, e extent, upTo uint64) error {
	s.values.data, s.values.ends, s.indexes = s.values.data[:0], s.values.ends[:0], s.indexes[:0]
	s.nextAddress, s.nextIndex, s.more = e.lastAddress+1, e.entries.Last+1, false
	it, err := h.NewIter(keyOfAddress(e.firstAddress), keyOfAddress(e.lastAddress+1))
	if err != nil {
		return err
	}
	defer it.Close()
	if s.space = it.space; s.space.incarnation != e.incarnation {
		return nil // Another state has replaced the one with the references.
	}
	index := e.entries.First
	for ok, keys := it.First(), 0; ok; ok, keys = it.Next(), keys+1 {
		ref, isReference, err := it.reference()
		if err != nil {
			return err
		} else if isReference {
			index = ref.index
		}
		full := keys == spillStepKeys || len(s.values.data) >= spillStepBytes
		if stays := isReference && index > upTo; stays || full {
			s.nextAddress, s.nextIndex, s.more = addressOf(it.Key()), index, !stays
			return nil
		}
		if isReference {
			value, err := it.Value()
			if err != nil {
				return err
			}
			s.values.add(it.Key(), value)
			s.indexes = append(s.indexes, index)
		}
	}
	return it.Err()
}

// commitSpill writes a step and the shrunken extent in one batch. It keeps other commits out, so that no message comes
// back which the shard's writer has deleted since the step was read.
func (h *Shard) commitSpill(t *referenceTracker, s *spillStep) (bytes int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dead || s.space.incarnation != h.pointer.live {
		return 0, ErrSuperseded
	}
	b := newBatch(h, h.store.db.NewBatchWithSize(len(s.values.data)+16*len(s.values.ends)))
	defer b.Close()
	rest := t.extent() // The writer may have extended it.
	if rest.incarnation != h.pointer.live || s.nextAddress > rest.lastAddress {
		rest = extent{}
	} else {
		rest.firstAddress, rest.entries.First = s.nextAddress, s.nextIndex
	}
	if err := s.write(h, b); err != nil {
		return 0, err
	}
	h.store.busy.wrote(b.space, &b.set)
	bytes = b.set[MessageKind]
	t.record(b.b, rest)
	if err := h.commitLocked(b.take()); err != nil {
		return 0, err
	}
	t.shrink(rest)
	return bytes, nil
}

// write sets those of the step's values whose references still exist.
func (s *spillStep) write(h *Shard, b *Batch) error {
	if len(s.indexes) == 0 {
		return nil
	}
	it, err := h.NewIter(s.values.data[:messageKeyLen], keyOfAddress(s.nextAddress))
	if err != nil {
		return err
	}
	indexes, ok := s.indexes, it.First()
	err = s.values.each(func(key, value []byte) error {
		index := indexes[0]
		for indexes = indexes[1:]; ok && addressOf(it.Key()) < addressOf(key); {
			ok = it.Next()
		}
		if !ok || addressOf(it.Key()) != addressOf(key) {
			return nil
		}
		ref, isReference, err := it.reference()
		if isReference && ref.index == index {
			b.Set(key, value)
		}
		return err
	})
	return errors.Join(err, it.Close())
}

// reference returns the reference that the iterator stands on, and false for a whole value.
func (i *Iter) reference() (storedReference, bool, error) {
	value, err := i.it.ValueAndErr()
	if err != nil || !i.bodies.isReference(i.Key(), value) {
		return storedReference{}, false, err
	}
	ref, err := decodeReference(value)
	return ref, err == nil, err
}
