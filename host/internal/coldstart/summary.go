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

// Summaries knows this host's cold replicas (DESIGN.md), and implements peer.Cold.
type Summaries struct {
	*env.Env
	*cold.Table
	cfg     Config
	engine  *engine.Engine
	journal *datadir.Journal
	store   *store.Store // nil on a witness host
	cache   *fleetview.Cache

	listed  atomic.Bool // the reconciler has looked at all replicas once
	Changes task.Signal // another host has reported a stop

	mu      sync.Mutex
	changed []uint64 // the shards of news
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

// Current reports whether all summaries are loaded, and all stops that other hosts have reported are dealt with.
func (s *Summaries) Current() bool { return s.listed.Load() && !s.hasChanges() }

// On says whether idle shards stop. At catalog.LevelCold every host knows how to wake them.
func (s *Summaries) On() bool { return s.OnIn(s.cache.Catalog()) }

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

// Of returns a replica's note, from the disk if need be. The replica may run again meanwhile.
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

// stored returns the note of an earlier process, if the replica's log and term are still as the note has them. A
// witness needs no stored note, because it never acts first.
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
	if err != nil { // The replica is started, and that meets any damage.
		s.Log.Debug("a note cannot be read", zap.Uint64("shard", shard), zap.Error(err))
	}
	return note, note.Cold && max(marks.Last, marks.SnapshotIndex) == note.LastIndex &&
		log.Term(shard, uint64(r.ID)) == note.Term
}

// ForRoster is roster.Options.Cold.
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

// Page implements peer.Cold. More follows while the stored notes are not all read.
func (s *Summaries) Page(after uint64, limit int) (changes []peer.ShardReport, to uint64, more bool) {
	listed := s.listed.Load()
	changes, to, more = s.Table.Page(after, limit)
	return changes, to, more || !listed
}

// Changed implements peer.Cold.
func (s *Summaries) Changed(shards []uint64) {
	s.mu.Lock()
	s.changed = append(s.changed, shards...)
	s.mu.Unlock()
	s.Changes.Notify()
	if s.cfg.OnColdReport != nil {
		s.cfg.OnColdReport(shards)
	}
}

// EachChanged visits the shards of the news. They count as news until all are visited.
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

// LastEntry implements peer.Cold. Only a replica that has all that it ever acknowledged answers.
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

// LagsBehind says whether another full replica has reported a longer log than a stopped full replica has.
func LagsBehind(ros *fleetview.Roster, p catalog.Placement, own catalog.Replica, note cold.Note) bool {
	return own.Birth != catalog.BirthWitness && slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		got, ok := ros.Reported(r.HostID, p.Shard)
		return ok && fleetview.IsFullVoter(r) && got.Replica == uint64(r.ID) && fleetview.CompareLogs(got, note.ShardReport) > 0
	})
}
