package storage

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
)

// Options are the settings of a Storage. host.Config and host.MemoryConfig document those of the same name.
type Options struct {
	Role catalog.HostRole
	// Listed holds the hosts that the configuration names.
	Listed []catalog.Host
	// Status is told if the directory must not be used.
	Status *fleetview.Status
	// OnRaftAddress is called with a host's Raft address whenever this host begins to use that address.
	OnRaftAddress func(hostID uint64, address string)
	OnCatalog     func(*catalog.View)

	LogKind                        wal.Kind
	MaxLogBytes, LowSpaceBytes     uint64
	NoReserve                      bool
	BlockCacheBytes, MemTableBytes int64
	StoreOpenFiles                 int
	// DiskUsage, if not nil, replaces statfs in tests.
	DiskUsage func() (diskspace.Usage, error)
}

// Storage is what a host keeps in its data directory, apart from the Raft engine's files. The exported fields are for
// reading only.
type Storage struct {
	*env.Env
	opts     Options
	status   *fleetview.Status
	Identity *datadir.Identity
	Cache    *fleetview.Cache
	Disk     *Disk
	Verdicts *Verdicts

	// Open sets the following fields, up to and including s.Store.
	lock    *datadir.Lock
	crash   *datadir.CrashFile
	Journal *datadir.Journal
	Lineage *Lineage
	Store   *store.Store // nil on a witness host
	// StoreFaults is notified when the store meets an error in the background.
	StoreFaults task.Signal
	// Bodies is set by OpenEngine. It is nil on a witness host, and with one of dragonboat's own logs.
	Bodies *BodyLog

	suspectOnce sync.Once // lets suspectLog act only once
}

// New returns a Storage that is not open yet. It touches no file.
func New(e *env.Env, o Options) *Storage {
	identity := &datadir.Identity{}
	cache := fleetview.NewCache(fleetview.CacheOptions{
		Self: e.HostID, DataDir: e.DataDir, Log: e.Log, Identity: identity, Status: o.Status,
		Book: fleetview.NewAddressBook(o.Listed, o.OnRaftAddress), OnChange: o.OnCatalog,
	})
	return &Storage{
		Env: e, opts: o, status: o.Status, Identity: identity, Cache: cache, Disk: newDisk(e, o),
		Verdicts: newVerdicts(e.DataDir), StoreFaults: task.NewSignal(),
	}
}

func (s *Storage) logDir() string { return filepath.Join(s.DataDir, datadir.LogDir) }

// repairGuard is the type of store.Options.GuardRepair.
type repairGuard = func(inBlock func(shard uint64) bool, repair func() error) error

// Open locks the data directory, reads its files, and opens the store. After an error, the caller must call Close.
func (s *Storage) Open(guard repairGuard) (err error) {
	dir := s.DataDir
	if s.lock, err = datadir.LockDir(dir); err != nil {
		return err
	}
	if err := s.Disk.makeRoomToStart(); err != nil {
		return err
	}
	if err := s.Identity.Open(dir, s.HostID, s.opts.Role); err != nil {
		return err
	}
	var panicked bool
	if s.crash, panicked, err = datadir.OpenCrashFile(dir, s.Log); err != nil {
		return err
	}
	// If the last process panicked while it was starting a replica, the journal counts a failed start for that replica.
	// After too many failed starts, the host no longer starts the replica. A panic from a disk error is not counted,
	// because the disk may recover, and the replica should then run again.
	if s.Journal, err = datadir.OpenJournal(dir, panicked && !s.crash.DiskFailed); err != nil {
		return err
	}
	if s.Lineage, err = openLineage(s.Env, s.Identity.Incarnation(), s.status); err != nil {
		return err
	}
	if err := s.Cache.Load(); err != nil {
		return err
	}
	if err := s.Verdicts.load(s.Log); err != nil {
		return err
	}
	if s.opts.Role == catalog.HostFull {
		s.Store, err = s.openFullHostStore(filepath.Join(dir, datadir.StoreDir), guard)
	}
	return err
}

// Close closes whatever Open has opened, and releases the directory's lock last.
func (s *Storage) Close() error {
	var errs []error
	if s.Store != nil {
		errs = append(errs, s.Store.Close())
	}
	if s.Journal != nil {
		errs = append(errs, s.Journal.Close())
	}
	if s.Lineage != nil {
		s.Lineage.close()
	}
	if s.crash != nil {
		s.crash.Close()
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Release())
	}
	return errors.Join(errs...)
}
