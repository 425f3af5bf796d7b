package host

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
)

// storage is what a host keeps in its data directory, apart from the Raft engine's files.
type storage struct {
	service
	status   *fleetview.Status
	identity *datadir.Identity
	cache    *fleetview.Cache
	disk     *disk
	verdicts *verdicts

	// Set by open.
	lock    *datadir.Lock
	crash   *datadir.CrashFile
	journal *datadir.Journal
	lineage *ancestry
	states  *states // nil on a witness host

	suspectOnce sync.Once // the log has met damage
}

// newStorage touches no file. onRaftAddress is told each Raft address of a host that comes into use.
func newStorage(s service, status *fleetview.Status, onRaftAddress func(hostID uint64, address string)) *storage {
	identity := &datadir.Identity{}
	cache := fleetview.NewCache(fleetview.CacheOptions{
		Self: s.cfg.HostID, DataDir: s.cfg.DataDir, Log: s.log, Identity: identity, Status: status,
		Book: fleetview.NewAddressBook(s.cfg.listed(), onRaftAddress), OnChange: s.cfg.OnCatalog,
	})
	return &storage{
		service: s, status: status, identity: identity, cache: cache, disk: newDisk(s),
		verdicts: newVerdicts(s.cfg.DataDir),
	}
}

// repairGuard is the type of store.Options.GuardRepair.
type repairGuard = func(inBlock func(shard uint64) bool, repair func() error) error

// open locks the directory, and reads it. After an error, close releases what is open.
func (s *storage) open(guard repairGuard) (err error) {
	dir := s.cfg.DataDir
	if s.lock, err = datadir.LockDir(dir); err != nil {
		return err
	}
	if err := s.disk.makeRoomToStart(); err != nil {
		return err
	}
	self, _ := s.cfg.self()
	if err := s.identity.Open(dir, self.ID, self.Role); err != nil {
		return err
	}
	var panicked bool
	if s.crash, panicked, err = datadir.OpenCrashFile(dir, s.log); err != nil {
		return err
	}
	// A disk that fails for a while must not cost a replica for good.
	if s.journal, err = datadir.OpenJournal(dir, panicked && !s.crash.DiskFailed); err != nil {
		return err
	}
	if s.lineage, err = openAncestry(s.service, s.identity.Incarnation(), s.status); err != nil {
		return err
	}
	if err := s.cache.Load(); err != nil {
		return err
	}
	if err := s.verdicts.load(s.log); err != nil {
		return err
	}
	if self.Role == catalog.HostFull {
		s.states, err = s.openStates(filepath.Join(dir, datadir.StoreDir), guard)
	}
	return err
}

// close gives the lock up last.
func (s *storage) close() error {
	var errs []error
	if s.states != nil {
		errs = append(errs, s.states.store.Close())
	}
	if s.journal != nil {
		errs = append(errs, s.journal.Close())
	}
	if s.lineage != nil {
		s.lineage.close()
	}
	if s.crash != nil {
		s.crash.Close()
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Release())
	}
	return errors.Join(errs...)
}
