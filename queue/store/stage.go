package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Keys after shard | 0, beside the pointer. Part of the format; do not renumber.
const (
	recordStage = 0x02
	recordMark  = 0x03
)

// maxMergeBytes bounds the batch of a Merge, which is built in memory.
const maxMergeBytes = 256 << 20

// Range is the relative keys with Lower <= key < Upper. A nil bound is that of the whole shard.
type Range struct{ Lower, Upper []byte }

// Stage is an incarnation that is filled beside the live incarnation and, unlike an Install, survives a restart.
// A shard has at most one stage. A Stage is safe for concurrent use.
//
// Adopt, Merge, DropStage, BeginInstall and DeleteShard end the stage. Its methods then return ErrSuperseded.
type Stage struct {
	shard *Shard
	space *space
	mark  []byte // guarded by shard.mu
}

func stageKey(id uint64) []byte { return append(appendPrefix(nil, id, 0), recordStage) }

func markKey(id uint64) []byte { return append(appendPrefix(nil, id, 0), recordMark) }

// hasStage says whether incarnation p.last is a stage. A binary without stages leaves the record behind, so the record
// counts only while no later incarnation has begun. A damaged record costs the stage and no more.
func (s *Store) hasStage(id uint64, p pointer) (bool, error) {
	if p.last == p.live || p.installing != 0 {
		return false, nil
	}
	v, closer, err := s.db.Get(stageKey(id))
	if errors.Is(err, pebble.ErrNotFound) || IsDamaged(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer closer.Close()
	return bytes.Equal(v, binary.BigEndian.AppendUint64(nil, p.last)), nil
}

// Staged lists the shards that have a stage, in order of id. The call reads nothing from the disk.
func (s *Store) Staged() []uint64 {
	var ids []uint64
	for id := range s.staged.Range {
		ids = append(ids, id.(uint64))
	}
	slices.Sort(ids)
	return ids
}

// Stage returns the shard's stage, and begins an empty stage if there is none. During an install it returns
// ErrSuperseded.
func (h *Shard) Stage() (*Stage, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dead || h.pointer.installing != 0 {
		return nil, fmt.Errorf("stage of shard %d: %w", h.id, ErrSuperseded)
	}
	if h.stage != nil {
		return h.stage, nil
	}
	p := h.pointer
	p.last++
	b := h.store.db.NewBatch()
	must(b.Set(pointerKey(h.id), p.encode(), nil))
	must(b.Set(stageKey(h.id), binary.BigEndian.AppendUint64(nil, p.last), nil))
	if err := h.commitLocked(b); err != nil {
		return nil, fmt.Errorf("begin stage of shard %d: %w", h.id, err)
	}
	h.pointer = p
	h.openStageLocked()
	return h.stage, nil
}

func (h *Shard) openStageLocked() {
	h.stage = &Stage{shard: h, space: newSpace(h.id, h.pointer.last)}
	h.store.staged.Store(h.id, nil)
}

// DropStage removes the shard's stage, if there is one.
func (h *Shard) DropStage() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dropStageLocked()
}

func (h *Shard) dropStageLocked() error {
	if h.dead || h.stage == nil {
		return nil
	}
	return h.endStageLocked(h.store.db.NewBatch(), h.stage.space)
}

// endStageLocked commits b together with the end of the stage and the removal of one incarnation.
func (h *Shard) endStageLocked(b *pebble.Batch, drop *space) error {
	must(b.Delete(stageKey(h.id), nil))
	must(b.DeleteRange(drop.prefix, drop.end, nil))
	if err := h.commitLocked(b); err != nil {
		return fmt.Errorf("end stage of shard %d: %w", h.id, err)
	}
	adopted := drop != h.stage.space
	h.stage = nil
	h.store.staged.Delete(h.id)
	h.store.clearDamage(h.id, pebble.KeyRange{Start: drop.prefix, End: drop.end}, adopted)
	return nil
}

func (g *Stage) errLocked() error {
	if h := g.shard; h.dead || h.stage != g {
		return fmt.Errorf("stage of shard %d: %w", h.id, ErrSuperseded)
	}
	return nil
}

// Err returns ErrSuperseded once the stage has ended.
func (g *Stage) Err() error {
	g.shard.mu.RLock()
	defer g.shard.mu.RUnlock()
	return g.errLocked()
}

// NewIter iterates over the staged keys with lower <= key < upper, as Reader.NewIter does.
func (g *Stage) NewIter(lower, upper []byte) (*Iter, error) {
	g.shard.mu.RLock()
	defer g.shard.mu.RUnlock()
	if err := g.errLocked(); err != nil {
		return nil, err
	}
	return newIter(g.shard.store.db, g.space, lower, upper)
}

// Get implements Reader.
func (g *Stage) Get(key []byte) ([]byte, bool, error) {
	g.shard.mu.RLock()
	defer g.shard.mu.RUnlock()
	if err := g.errLocked(); err != nil {
		return nil, false, err
	}
	return get(g.shard.store.db, g.space, key)
}

// View implements Reader.
func (g *Stage) View(key []byte, f func([]byte) error) (bool, error) {
	v, found, err := g.Get(key)
	if !found || err != nil {
		return false, err
	}
	return true, f(v)
}

// ReadSnapshot takes a snapshot of the staged keys for one short read, as Shard.ReadSnapshot does.
func (g *Stage) ReadSnapshot() (*Snapshot, error) {
	g.shard.mu.RLock()
	defer g.shard.mu.RUnlock()
	if err := g.errLocked(); err != nil {
		return nil, err
	}
	return &Snapshot{es: g.shard.store.reads.begin(g.shard.store.db), moment: moment{space: g.space}}, nil
}

// NewBatch starts a batch of the stage. Close it, or give it to Commit.
func (g *Stage) NewBatch() *Batch {
	return &Batch{shard: g.shard, space: g.space, b: g.shard.store.db.NewBatch()}
}

// Commit writes a batch to the stage, and closes the batch. The writes are durable after a Sync.
func (g *Stage) Commit(b *Batch) error {
	if b.space != g.space {
		panic("BUG: store: the batch is not of this stage")
	}
	g.shard.mu.RLock()
	defer g.shard.mu.RUnlock()
	if err := g.errLocked(); err != nil || b.Empty() {
		return errors.Join(err, b.Close())
	}
	g.shard.store.busy.wrote(b.space, &b.set)
	if err := g.shard.commitLocked(b.take()); err != nil {
		return fmt.Errorf("commit to the stage of shard %d: %w", g.shard.id, err)
	}
	return nil
}

// Sync returns when everything that was committed to the stage or its shard before the call is durable.
func (g *Stage) Sync() { g.shard.Sync() }

// Adopt makes the stage the live incarnation and removes the old incarnation, in one batch that is durable after a
// Sync. Known damage under the old incarnation is cut out. The shard must have no other writer.
func (g *Stage) Adopt() error {
	h := g.shard
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := g.errLocked(); err != nil {
		return err
	}
	old, before := h.space.Load(), h.pointer
	h.adoptLocked(pointer{live: g.space.incarnation, last: before.last}) // before the old keys go, as in Install.Finish
	b := h.store.db.NewBatch()
	must(b.Set(pointerKey(h.id), h.pointer.encode(), nil))
	g.putMarkLocked(b)
	err := h.endStageLocked(b, old)
	if err != nil {
		h.pointer = before
		h.space.Store(old)
	}
	return err
}

// Merge removes the ranges from the live incarnation, copies the staged keys there and ends the stage, in one batch
// that is durable after a Sync. A batch above 256 MiB is refused. After an error nothing has changed. The shard must
// have no other writer.
func (g *Stage) Merge(drop []Range) error {
	b, err := g.PrepareMerge(drop)
	if err != nil {
		return err
	}
	return g.CommitMerge(b)
}

// PrepareMerge builds the batch of a Merge from the keys that are staged now. That is most of the work, and may run
// beside the shard's writer. Close the batch, or give it to CommitMerge.
func (g *Stage) PrepareMerge(drop []Range) (*Batch, error) {
	b := g.shard.NewBatch()
	for _, r := range drop {
		switch {
		case r.Upper != nil && bytes.Compare(r.Lower, r.Upper) >= 0: // empty
		case len(r.Upper) == len(r.Lower)+1 && r.Upper[len(r.Lower)] == 0 && bytes.HasPrefix(r.Upper, r.Lower):
			b.Delete(r.Lower) // cheaper for later reads than a range of one key
		default:
			b.DeleteRange(r.Lower, r.Upper)
		}
	}
	if err := g.copyTo(b); err != nil {
		return nil, errors.Join(fmt.Errorf("merge the stage of shard %d: %w", g.shard.id, err), b.Close())
	}
	return b, nil
}

// CommitMerge completes a Merge, and closes the batch.
func (g *Stage) CommitMerge(b *Batch) error {
	h := g.shard
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := g.errLocked(); err != nil {
		return errors.Join(err, b.Close())
	}
	g.putMarkLocked(b.b)
	return h.endStageLocked(b.take(), g.space)
}

func (g *Stage) copyTo(b *Batch) error {
	it, err := g.NewIter(nil, nil)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.Value()
		if err != nil {
			return err
		}
		if b.Set(it.Key(), v); b.Bytes() > maxMergeBytes {
			return fmt.Errorf("the batch exceeds %d bytes: stage the whole state and adopt it", maxMergeBytes)
		}
	}
	return it.Err()
}

// SetMark gives the bytes that Adopt or Merge will store as the shard's mark, in the batch that changes the state.
// After a crash the mark is therefore present exactly if the new state is. The mark is no part of the state.
func (g *Stage) SetMark(mark []byte) {
	g.shard.mu.Lock()
	defer g.shard.mu.Unlock()
	g.mark = bytes.Clone(mark)
}

func (g *Stage) putMarkLocked(b *pebble.Batch) {
	if g.mark != nil {
		must(b.Set(markKey(g.shard.id), g.mark, nil))
	}
}

// Mark returns the mark that a stage has left, and false if there is none.
func (h *Shard) Mark() ([]byte, bool, error) {
	return get(h.store.db, newSpace(h.id, 0), []byte{recordMark})
}

// ClearMark removes the shard's mark. The removal is durable no later than the shard's next commit.
func (h *Shard) ClearMark() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.dead {
		return fmt.Errorf("clear the mark of shard %d: %w", h.id, ErrSuperseded)
	}
	b := h.store.db.NewBatch()
	must(b.Delete(markKey(h.id), nil))
	return h.commitLocked(b)
}
