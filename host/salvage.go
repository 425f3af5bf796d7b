package host

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/lni/dragonboat/v4/raftio"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
	"github.com/tierq/tierq/witness"
)

// Salvage reads the full replicas of a stopped host, for a forced recovery: when a shard's newest copies are gone for good, what
// this host has is all there is. It takes the data directory's lock, opens the log and the store as a start would, and
// changes neither a replica's log nor its state, so that the host may be started again afterwards.
type Salvage struct {
	dir    string
	lock   *datadir.Lock
	id     *datadir.Identity
	view   *catalog.View
	log    *wal.Log
	bodies *salvagedBodies
	store  *store.Store
	stored []uint64 // the shards that the store has, ascending
}

// SalvageShard is a full replica of a queue's partition on this host.
type SalvageShard struct {
	Queue     catalog.Queue
	Partition uint32
	Shard     uint64
	Replica   queue.ReplicaID
	Term      uint64 // the greatest the replica has seen
	Applied   queue.Index
	Commit    uint64 // what the replica knew to be committed, as last saved
	Last      uint64 // the last entry of its log
	LastTerm  uint64
	Standing  Standing
	NoLog     bool  // The log is gone, so the entries that the store had not flushed are lost.
	Unborn    bool  // The partition was never used, as far as this host knows. It has no state to stream.
	Damage    error // The stored state cannot be opened, so Replica is 0.
	// LostBodies counts the messages whose bodies were only in the Raft log, and cannot be read there. Stream leaves
	// them out.
	LostBodies uint64
}

// OpenSalvage opens the data directory of a stopped host. A host that runs, or a directory that does not know its fleet's queues,
// is refused.
func OpenSalvage(dir string) (_ *Salvage, err error) {
	if _, err := os.Stat(filepath.Join(dir, datadir.IdentityFile)); err != nil {
		return nil, fmt.Errorf("%s is not the data directory of a host: %w", dir, err)
	}
	s := &Salvage{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.lock, err = datadir.LockDir(dir); err != nil {
		return nil, err
	}
	if s.id, err = datadir.ReadIdentity(dir); err != nil {
		return nil, err
	}
	if s.id.Role() != catalog.HostFull.String() {
		return nil, fmt.Errorf("%s is of a %s host, which holds no messages: use that of a full host", dir, s.id.Role())
	}
	b, err := os.ReadFile(filepath.Join(dir, datadir.CatalogFile))
	if err != nil {
		return nil, fmt.Errorf("the copy of the catalog, which names the queues: %w", err)
	}
	if s.view, err = catalog.DecodeView(b); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, datadir.CatalogFile), err)
	}
	if err := s.openLog(); err != nil {
		return nil, err
	}
	if s.bodies, err = openSalvagedBodies(dir, s.log); err != nil {
		return nil, err
	}
	if s.store, err = store.Open(filepath.Join(dir, datadir.StoreDir), store.Options{}); err != nil {
		return s, err
	}
	s.store.AttachLog(s.bodies)
	s.stored, err = s.store.Shards()
	return s, err
}

// openLog leaves s.log nil if the directory has no log: the store alone is then recovered.
func (s *Salvage) openLog() error {
	dir := filepath.Join(s.dir, datadir.LogDir)
	found, err := wal.Exists(dir)
	if found {
		s.log, err = wal.Open(wal.Options{Dir: dir, HostID: s.id.HostID(), WitnessMembership: witness.Membership})
	}
	return explainDamagedLog(err)
}

func explainDamagedLog(err error) error {
	if !errors.Is(err, wal.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w: move the folder %s away to recover the store alone, which may lack the newest messages; "+
		"name it %s, so that the bodies in it are still read", err, datadir.LogDir, damagedLogDir)
}

// Close releases everything.
func (s *Salvage) Close() error {
	var errs []error
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	if s.bodies != nil {
		errs = append(errs, s.bodies.close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Release())
	}
	return errors.Join(errs...)
}

// HostID returns the id of the host, and Fleet that of its fleet.
func (s *Salvage) HostID() uint64 { return s.id.HostID() }

// Fleet returns the fleet's id.
func (s *Salvage) Fleet() string { return s.id.Fleet() }

// IsOtherFullHost says whether dir is the data directory of another full host of the same fleet.
func (s *Salvage) IsOtherFullHost(dir string) bool {
	id, err := datadir.ReadIdentity(dir)
	return err == nil && id.Fleet() == s.Fleet() && id.HostID() != s.HostID() && id.Role() == catalog.HostFull.String()
}

// Shards lists the partitions of a tenant's queues, by name and number, as this host last knew them; tenant "" is the default one. A
// partition of which it has no full replica has Replica 0.
func (s *Salvage) Shards(tenant string) ([]SalvageShard, error) {
	var list []SalvageShard
	for _, q := range s.view.Queues(tenant) {
		for number, shard := range q.Shards {
			sh, err := s.shard(q, uint32(number), shard)
			if err != nil {
				return nil, fmt.Errorf("queue %s, partition %d: %w", q.Name, number, explainDamagedLog(err))
			}
			list = append(list, sh)
		}
	}
	slices.SortFunc(list, func(a, b SalvageShard) int {
		return cmp.Or(cmp.Compare(a.Queue.Name, b.Queue.Name), cmp.Compare(a.Partition, b.Partition))
	})
	return list, nil
}

func (s *Salvage) shard(q catalog.Queue, number uint32, shard uint64) (SalvageShard, error) {
	out := SalvageShard{Queue: q, Partition: number, Shard: shard}
	p, _ := s.view.Placement(shard)
	r, ok := p.OnHost(s.id.HostID())
	if !ok || r.Birth == catalog.BirthWitness {
		return out, nil
	}
	rs, logged := s.raftState(shard, r.ID)
	if _, stored := slices.BinarySearch(s.stored, shard); !logged && !stored {
		if p.Unborn() && s.view.Reached(catalog.LevelCold) {
			out.Replica, out.Unborn = r.ID, true
			return out, nil
		}
		if s.log != nil {
			return out, nil // it was placed here and never started
		}
	}
	m, err := openState(s.store, shard)
	if IsDamagedState(err) {
		out.Damage = err
		return out, nil
	} else if err != nil {
		return out, err
	}
	out.Replica, out.Applied, out.Term, out.Commit = r.ID, m.Meta().Applied, rs.State.Term, rs.State.Commit
	out.Standing = storage.ReadStanding(s.dir, datadir.ReplicaKey{Shard: shard, Replica: uint64(r.ID)})
	if out.LostBodies, err = countLostBodies(m.Shard()); err != nil {
		return out, err
	}
	if !logged {
		out.NoLog, out.Last = true, uint64(out.Applied)
		return out, nil
	}
	out.Last, out.LastTerm, err = s.lastEntry(shard, uint64(r.ID))
	if a, ok := s.dueAnchor(out); ok {
		out.Commit, out.Last, out.LastTerm = a.Index, a.Index, a.Term
	}
	out.Last = max(out.Last, uint64(out.Applied))
	return out, err
}

// raftState returns a replica's term, vote and commit index; false if the log has none.
func (s *Salvage) raftState(shard uint64, id queue.ReplicaID) (raftio.RaftState, bool) {
	if s.log == nil {
		return raftio.RaftState{}, false
	}
	rs, err := s.log.ReadRaftState(shard, uint64(id), 0)
	return rs, err == nil
}

// dueAnchor returns the anchor of an interrupted switch, if the next start would replace the replica's log by it.
func (s *Salvage) dueAnchor(sh SalvageShard) (lifecycle.Anchor, bool) {
	h, err := s.store.Shard(sh.Shard)
	if err != nil {
		return lifecycle.Anchor{}, false
	}
	key := datadir.ReplicaKey{Shard: sh.Shard, Replica: uint64(sh.Replica)}
	return lifecycle.AnchoredLog{Log: s.log, Key: key}.Pending(h)
}

func (s *Salvage) lastEntry(shard, replica uint64) (index, term uint64, err error) {
	ss, err := s.log.GetSnapshot(shard, replica)
	if err != nil {
		return 0, 0, err
	}
	rs, err := s.log.ReadRaftState(shard, replica, ss.Index)
	if err != nil || rs.EntryCount == 0 {
		return ss.Index, ss.Term, err
	}
	last := rs.FirstIndex + rs.EntryCount - 1
	list, _, err := s.log.IterateEntries(nil, 0, shard, replica, last, last+1, math.MaxUint64)
	if err != nil || len(list) != 1 {
		return last, 0, errors.Join(err, fmt.Errorf("the log's last entry %d cannot be read", last))
	}
	return last, list[0].Term, nil
}

// tailBytes bounds the entries that are read from the log at once.
const tailBytes = 4 << 20

// Stream rebuilds a replica's state beside the host's own, in a directory that must not exist and is left for the caller to remove:
// a copy of what the store holds, on which all of the log's entries behind it are applied, committed or not. What was answered
// is among them, as far as it reached this host. save then gets the state.
// A state that lacks no entry, like a cold replica's, is not copied. Calls may run side by side.
func (s *Salvage) Stream(sh SalvageShard, work string, save func(*queue.Frozen) error) (err error) {
	return s.rebuild(sh, work, func(m *queue.QueueStateMachine) error { return saveFrozen(m, save) })
}

func (s *Salvage) rebuild(sh SalvageShard, work string, use func(*queue.QueueStateMachine) error) (err error) {
	errTail := errors.New("the log has further commands")
	if sh.Applied > 0 && sh.LostBodies == 0 &&
		s.eachOfTail(sh, func(queue.Index, []byte) error { return errTail }) == nil {
		m, err := openState(s.store, sh.Shard)
		if err != nil {
			return err
		}
		return use(m)
	}
	st, err := store.Open(work, store.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	lost, err := s.copyState(sh.Shard, st)
	if err != nil {
		return err
	}
	m, err := openState(st, sh.Shard)
	if err != nil {
		return err
	}
	// The lost messages go first, so that no later command copies one. Their removal takes up some indexes.
	shift, err := removeLost(m, lost)
	if err != nil {
		return err
	}
	err = s.eachOfTail(sh, func(index queue.Index, cmd []byte) error {
		_, err := m.Apply(index+shift, cmd)
		return err
	})
	if err != nil {
		return explainDamagedLog(err)
	}
	if err := begin(sh, m); err != nil {
		return err
	}
	return use(m)
}

func openState(st *store.Store, shard uint64) (*queue.QueueStateMachine, error) {
	h, err := st.Shard(shard)
	if err != nil {
		return nil, err
	}
	return queue.Open(h, queue.Options{})
}

// begin gives a shard that has applied nothing yet its options, so that there is a state to save.
func begin(sh SalvageShard, m *queue.QueueStateMachine) error {
	if m.Meta().Applied > 0 {
		return nil
	}
	o := sh.Queue.Options
	o.Partition, o.Version = sh.Partition, m.Meta().Options.Version
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{Options: &o})
	if err == nil {
		_, err = m.Apply(1, cmd)
	}
	return err
}

// copyState copies a shard into another store, with whole values. It returns the messages whose bodies are lost.
func (s *Salvage) copyState(shard uint64, to *store.Store) (lost []queue.Address, _ error) {
	from, err := s.store.Shard(shard)
	if err != nil {
		return nil, err
	}
	h, err := to.Shard(shard)
	if err != nil {
		return nil, err
	}
	into, err := h.BeginInstall()
	if err != nil {
		return nil, err
	}
	snap := from.Snapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIter(nil, nil)
	if err != nil {
		return nil, errors.Join(err, into.Abort())
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var v []byte
		var blank bool
		if v, blank, err = valueOrBlank(it); err == nil {
			err = into.Set(it.Key(), v)
		}
		if blank {
			lost = append(lost, queue.Address(binary.BigEndian.Uint64(it.Key()[1:])))
		}
	}
	if err = errors.Join(err, it.Err(), it.Close()); err != nil {
		return nil, errors.Join(err, into.Abort())
	}
	return lost, into.Finish()
}

// eachOfTail calls apply with the log's commands above what the store held.
func (s *Salvage) eachOfTail(sh SalvageShard, apply func(queue.Index, []byte) error) error {
	if sh.NoLog {
		return nil
	}
	if _, ok := s.dueAnchor(sh); ok {
		return nil
	}
	record, err := s.log.GetSnapshot(sh.Shard, uint64(sh.Replica))
	if err != nil {
		return err
	}
	held := uint64(sh.Applied)
	if record.OnDiskIndex <= held {
		held = max(held, record.Index) // no command lies between
	}
	for next := held + 1; next <= sh.Last; {
		list, _, err := s.log.IterateEntries(nil, 0, sh.Shard, uint64(sh.Replica), next, sh.Last+1, tailBytes)
		if err != nil {
			return err
		}
		if len(list) == 0 {
			return fmt.Errorf("the log of shard %d has no entry %d: it is not the log that belongs to this store", sh.Shard, next)
		}
		for i := range list {
			if list[i].Index != next {
				return fmt.Errorf("the log of shard %d has entry %d where %d is due", sh.Shard, list[i].Index, next)
			}
			cmd, err := wal.Payload(&list[i])
			if err == nil && cmd != nil {
				err = apply(queue.Index(next), cmd)
			}
			if err != nil {
				return fmt.Errorf("entry %d of shard %d: %w", next, sh.Shard, err)
			}
			next++
		}
	}
	return nil
}

// Catalog returns the catalog as the stopped host last knew it.
func (s *Salvage) Catalog() *catalog.View { return s.view }
