package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue/store"
)

// openFullHostStore opens the Pebble store with this host's options, unless a missing store must stop the host.
func (s *Storage) openFullHostStore(dir string, guard repairGuard) (*store.Store, error) {
	if err := s.mayGiveUpStore(dir); err != nil {
		return nil, err
	}
	opened, err := s.openStore(dir, func() (*store.Store, error) {
		return store.Open(dir, store.Options{
			CacheBytes:        s.opts.BlockCacheBytes,
			MemTableBytes:     uint64(s.opts.MemTableBytes),
			MaxOpenFiles:      s.opts.StoreOpenFiles,
			MaxUnflushedBytes: s.Disk.maxUnflushedBytes(),
			KeepFreeBytes:     2 * uint64(s.Disk.maxUnflushedBytes()),
			DiskIsLow:         s.Disk.IsLow,
			Logger:            s.Log.Named("store").Sugar(),
			OnBackgroundError: func(err error) {
				s.Log.Error("the store has a fault", zap.Error(err))
				s.StoreFaults.Notify()
			},
			GuardRepair: guard,
		})
	})
	if err != nil {
		return nil, fmt.Errorf("open the store %s: %w", dir, err)
	}
	return opened, nil
}

// openStore calls open, and replaces a missing or wholly damaged store by an empty one. All replicas in that store are
// then lost, and the journal says so before the new store exists. A damaged store is kept beside the new one.
func (s *Storage) openStore(dir string, open func() (*store.Store, error)) (*store.Store, error) {
	found, err := datadir.Exists(dir)
	if err != nil {
		return nil, fmt.Errorf("look for the store: %w", err)
	}
	if !found {
		if err := s.loseStates(); err != nil {
			return nil, err
		}
		return open()
	}
	opened, err := open()
	switch {
	case err == nil && !opened.Fresh():
		return opened, nil
	case err == nil:
		return opened, s.loseStates()
	case !store.IsDamaged(err) && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	aside := fmt.Sprintf("%s.damaged-%d", dir, time.Now().UnixNano())
	s.Log.Error("the store is damaged as a whole: every replica in it is lost, and is rebuilt from the others; the "+
		"directory is kept", event.Is("store-damaged"), zap.String("as", aside), zap.Error(err))
	if err := s.loseStates(); err != nil {
		return nil, err
	}
	if err := os.Rename(dir, aside); err != nil {
		return nil, fmt.Errorf("put the damaged store aside: %w", err)
	}
	return open()
}

// loseStates records that every replica with a state in the store is lost. The catalog's state is not in the store.
func (s *Storage) loseStates() error {
	isCatalog := func(key datadir.ReplicaKey) bool { return key.Shard == catalog.ShardID }
	return s.Journal.Lose(slices.DeleteFunc(s.Journal.Begun(), isCatalog))
}
