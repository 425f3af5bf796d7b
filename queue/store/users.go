package store

import (
	"context"
	"sync"
)

// Use notes that a state machine may write to a shard until done is called. done may be called twice.
func (s *Store) Use(id uint64) (done func()) {
	ended := make(chan struct{})
	s.users.Store(ended, id)
	return sync.OnceFunc(func() {
		s.users.Delete(ended)
		close(ended)
	})
}

// AwaitUnused waits until every earlier Use of a shard is done, or returns the error of ctx.
func (s *Store) AwaitUnused(ctx context.Context, id uint64) error {
	for ended, shard := range s.users.Range {
		if shard != id {
			continue
		}
		select {
		case <-ended.(chan struct{}):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
