package coldstart

import (
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

// Summaries has a summary of each cold replica of this host: its term, its last and applied index, its usage, and its
// next due time. The store keeps a summary as a note (cold.Note). Summaries implements peer.Cold, through which the
// other hosts learn of cold replicas. Safe for concurrent use.
type Summaries struct {
	*env.Env
	*cold.Table
	cfg     Config
	engine  *engine.Engine
	journal *datadir.Journal
	store   *store.Store // nil on a witness host
	cache   *fleetview.Cache

	listed  atomic.Bool // the reconciler has looked at all replicas once
	Changes task.Signal // is notified when another host has reported that a replica has stopped

	mu      sync.Mutex
	changed []uint64 // the shards for which another host has reported a stopped replica; see EachChanged
}

// NewSummaries returns an empty table. It reads a stored summary when that summary is first needed. s must be open.
func NewSummaries(e *env.Env, eng *engine.Engine, s *storage.Storage, cfg Config) *Summaries {
	return &Summaries{
		Env: e, Table: cold.NewTable(), cfg: cfg, engine: eng, journal: s.Journal, store: s.Store, cache: s.Cache,
		Changes: task.NewSignal(),
	}
}

// SetListed records that the reconciler has looked at every replica once, so that all stored summaries are loaded.
func (s *Summaries) SetListed() { s.listed.Store(true) }

// Current reports whether all stored summaries are loaded, and this host has handled every report in which another host
// says that one of its replicas has gone cold.
func (s *Summaries) Current() bool { return s.listed.Load() && !s.hasChanges() }

// On reports whether idle shards go cold. That takes a host with more than ColdAbove replicas, and a catalog at
// LevelCold, which shows that every host can wake a replica.
//
// While idle shards go cold, a new shard is not started until its first use. Its creation is then one catalog command.
// The requests by which hosts ask the catalog to allow a replica's first start are batched.
func (s *Summaries) On() bool { return s.OnIn(s.cache.Catalog()) }

// OnIn is On for a given view of the catalog.
func (s *Summaries) OnIn(v *catalog.View) bool {
	return v.ShardCount() > s.cfg.ColdAbove && v.Reached(catalog.LevelCold) && v.MostLoad() > s.cfg.ColdAbove &&
		s.engine.RaftLog() != nil
}

// Own returns this host's replica of a queue's shard, if that replica may be started.
func (s *Summaries) Own(shard uint64) (p catalog.Placement, r catalog.Replica, ok bool) {
	p, _ = s.cache.Catalog().Placement(shard)
	r, ok = p.OnHost(s.HostID)
	return p, r, ok && p.QueueID != 0 && !p.Deleted && !r.State.Gone()
}

// Of returns the summary of a cold replica, and reads it from the store if necessary. The replica may be started at any
// moment after the call.
func (s *Summaries) Of(shard uint64, r catalog.Replica) (cold.Note, bool) {
	note, known := s.Get(shard)
	if !known {
		if stored, ok := s.stored(shard, r); ok {
			s.Recall(stored)
			note, _ = s.Get(shard)
		}
	}
	return note, note.Cold && note.Replica == uint64(r.ID)
}

// stored returns the summary that an earlier process has stored, if the replica's last index and term still match it. A
// witness needs no stored summary, because it never wakes its shard, and only responds to the other replicas.
func (s *Summaries) stored(shard uint64, r catalog.Replica) (note cold.Note, ok bool) {
	log := s.engine.RaftLog()
	rec := s.journal.Get(datadir.ReplicaKey{Shard: shard, Replica: uint64(r.ID)})
	if _, runs := s.engine.SelfReplica(shard); runs || !rec.Begun || rec.Lost || rec.Removing || rec.Starts > 0 {
		return note, false
	}
	marks, ok := log.Marks(shard, uint64(r.ID))
	if !ok || r.Birth == catalog.BirthWitness {
		note.ShardReport = peer.ShardReport{Shard: shard, Replica: uint64(r.ID), Cold: true}
		return note, ok
	}
	b, ok, err := s.store.Note(shard)
	if ok && err == nil {
		note, err = cold.Decode(shard, b)
	}
	if err != nil { // Without a summary the replica is started, and the start finds any damage.
		s.Log.Debug("a note cannot be read", zap.Uint64("shard", shard), zap.Error(err))
	}
	return note, note.Cold && max(marks.Last, marks.SnapshotIndex) == note.LastIndex &&
		log.Term(shard, uint64(r.ID)) == note.Term
}

// ForRoster returns the summary of this host's cold replica of a shard, if there is one, and whether idle shards go
// cold (see On). It implements fleetview.Options.Cold.
func (s *Summaries) ForRoster(shard uint64) (own peer.ShardReport, on bool) {
	if !s.On() {
		return own, false
	}
	if _, r, ok := s.Own(shard); ok {
		if note, ok := s.Of(shard, r); ok {
			own = note.ShardReport
		}
	}
	return own, true
}

// Page returns the next changed summaries for another host. The result named more says that the host should ask again,
// and is also true until all stored summaries are loaded.
func (s *Summaries) Page(after uint64, limit int) (changes []peer.ShardReport, to uint64, more bool) {
	listed := s.listed.Load()
	changes, to, more = s.Table.Page(after, limit)
	return changes, to, more || !listed
}

// Changed queues the given shards for EachChanged. Another host has reported that its replicas of these shards have
// stopped or are cold. Changed does not block.
func (s *Summaries) Changed(shards []uint64) {
	s.mu.Lock()
	s.changed = append(s.changed, shards...)
	s.mu.Unlock()
	s.Changes.Notify()
	if s.cfg.OnColdReport != nil {
		s.cfg.OnColdReport(shards)
	}
}

// EachChanged calls visit for the shards that Changed has queued. They stay queued until all are visited, so that the
// method Current returns false meanwhile.
func (s *Summaries) EachChanged(visit func(shard uint64)) {
	s.mu.Lock()
	shards := s.changed
	s.mu.Unlock()
	for _, shard := range shards {
		visit(shard)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = slices.Clone(s.changed[len(shards):])
}

func (s *Summaries) hasChanges() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.changed) > 0
}

// LastEntry returns the last entry of a replica's log, without starting the replica. Another host uses it as a read
// barrier, so a replica that may have lost acknowledged entries returns an error.
func (s *Summaries) LastEntry(shard, replica uint64) (index, term uint64, err error) {
	log := s.engine.RaftLog()
	p, _ := s.cache.Catalog().Placement(shard)
	r, placed := p.OnHost(s.HostID)
	rec := s.journal.Get(datadir.ReplicaKey{Shard: shard, Replica: replica})
	forgot := placed && (uint64(r.ID) != replica || r.State != catalog.ReplicaPlanned && rec.Nonce != r.Nonce)
	if log == nil || rec.Lost || rec.Removing || forgot {
		return 0, 0, code.New(code.NotReplica, "this host has no log of replica %d of shard %d", replica, shard)
	}
	return log.LastEntry(shard, replica)
}

// LagsBehind reports whether another full replica has reported a longer log than a stopped full replica has.
func LagsBehind(ros *fleetview.Roster, p catalog.Placement, own catalog.Replica, note cold.Note) bool {
	return own.Birth != catalog.BirthWitness && slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		got, ok := ros.Reported(r.HostID, p.Shard)
		return ok && fleetview.IsFullVoter(r) && got.Replica == uint64(r.ID) &&
			fleetview.CompareLogs(got, note.ShardReport) > 0
	})
}
