package host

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
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/store"
)

// states is what a full host has beside the log: the store of its replicas' states.
type states struct {
	store *store.Store
	// faults wakes blameDamage.
	faults task.Signal
}

// openStates opens the store of a full host.
func (s *storage) openStates(dir string, guard repairGuard) (*states, error) {
	if err := s.mayGiveUpStore(dir); err != nil {
		return nil, err
	}
	faults := task.NewSignal()
	opened, err := s.openStore(dir, func() (*store.Store, error) {
		return store.Open(dir, store.Options{
			CacheBytes:        s.cfg.Memory.BlockCacheBytes,
			MemTableBytes:     uint64(s.cfg.Memory.MemTableBytes),
			MaxOpenFiles:      s.cfg.StoreOpenFiles,
			MaxUnflushedBytes: s.disk.maxUnflushedBytes(),
			KeepFreeBytes:     2 * uint64(s.disk.maxUnflushedBytes()),
			DiskIsLow:         s.disk.IsLow,
			Logger:            s.log.Named("store").Sugar(),
			OnBackgroundError: func(err error) {
				s.log.Error("the store has a fault", zap.Error(err))
				faults.Notify()
			},
			GuardRepair: guard,
		})
	})
	if err != nil {
		return nil, fmt.Errorf("open the store %s: %w", dir, err)
	}
	return &states{store: opened, faults: faults}, nil
}

// remove removes a shard's state, durably. The replica must be stopped.
func (s *states) remove(shard uint64) error {
	if err := s.store.DeleteShard(shard); err != nil {
		return err
	}
	s.store.Sync()
	return nil
}

// openStore opens the store of a full host. A missing or wholly damaged store is made anew, and all its replicas are
// lost. The damaged store is kept beside the new one. The losses are on disk before the new store is.
func (s *storage) openStore(dir string, open func() (*store.Store, error)) (*store.Store, error) {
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
	s.log.Error("the store is damaged as a whole: every replica in it is lost, and is rebuilt from the others; the "+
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
func (s *storage) loseStates() error {
	isCatalog := func(key replicaKey) bool { return key.Shard == catalog.ShardID }
	return s.journal.Lose(slices.DeleteFunc(s.journal.Begun(), isCatalog))
}
