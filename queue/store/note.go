package store

import (
	"errors"
	"fmt"
)

// recordNote is the key, after shard | 0, of the shard's note.
const recordNote = 0x04

// SetNote stores the host's note of a shard beside its pointer. A durable note implies all earlier commits. No digest
// or stream has the note, and DeleteShard removes it.
func (s *Store) SetNote(shard uint64, note []byte) error {
	h, err := s.Shard(shard)
	if err != nil {
		return err
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.dead {
		return fmt.Errorf("note of shard %d: %w", shard, ErrSuperseded)
	}
	b := s.db.NewBatch()
	if err := b.Set(append(appendPrefix(nil, shard, 0), recordNote), note, nil); err != nil {
		return errors.Join(err, b.Close())
	}
	return s.commit(b)
}

// Note returns what SetNote has stored last.
func (s *Store) Note(shard uint64) ([]byte, bool, error) {
	return get(s.db, newSpace(shard, 0), []byte{recordNote})
}
