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
func (n *Summaries) SetListed() { n.listed.Store(true) }

// Current reports whether all summaries are loaded, and all stops that other hosts have reported are dealt with.
func (n *Summaries) Current() bool { return n.listed.Load() && !n.hasChanges() }

// On says whether idle shards stop. At catalog.LevelCold every host knows how to wake them.
func (n *Summaries) On() bool { return n.OnIn(n.cache.Catalog()) }

func (n *Summaries) OnIn(v *catalog.View) bool {
	return v.ShardCount() > n.cfg.ColdAbove && v.Reached(catalog.LevelCold) && v.MostLoad() > n.cfg.ColdAbove &&
		n.engine.RaftLog() != nil
}

// Own returns this host's replica of a queue's shard, if that replica may be started.
func (n *Summaries) Own(shard uint64) (p catalog.Placement, r catalog.Replica, ok bool) {
	p, _ = n.cache.Catalog().Placement(shard)
	r, ok = p.OnHost(n.HostID)
	return p, r, ok && p.QueueID != 0 && !p.Deleted && !r.State.Gone()
}

// Of returns a replica's note, from the disk if need be. The replica may run again meanwhile.
func (n *Summaries) Of(shard uint64, r catalog.Replica) (cold.Note, bool) {
	note, known := n.Get(shard)
	if !known {
		if stored, ok := n.stored(shard, r); ok {
			n.Recall(stored)
			note, _ = n.Get(shard)
		}
	}
	return note, note.Cold && note.Replica == uint64(r.ID)
}

// stored returns the note of an earlier process, if the replica's log and term are still as the note has them. A
// witness needs no stored note, because it never acts first.
func (n *Summaries) stored(shard uint64, r catalog.Replica) (note cold.Note, ok bool) {
	log := n.engine.RaftLog()
	rec := n.journal.Get(datadir.ReplicaKey{Shard: shard, Replica: uint64(r.ID)})
	if _, runs := n.engine.SelfReplica(shard); runs || !rec.Begun || rec.Lost || rec.Removing || rec.Starts > 0 {
		return note, false
	}
	marks, ok := log.Marks(shard, uint64(r.ID))
	if !ok || r.Birth == catalog.BirthWitness {
		note.ShardReport = peer.ShardReport{Shard: shard, Replica: uint64(r.ID), Cold: true}
		return note, ok
	}
	b, ok, err := n.store.Note(shard)
	if ok && err == nil {
		note, err = cold.Decode(shard, b)
	}
	if err != nil { // The replica is started, and that meets any damage.
		n.Log.Debug("a note cannot be read", zap.Uint64("shard", shard), zap.Error(err))
	}
	return note, note.Cold && max(marks.Last, marks.SnapshotIndex) == note.LastIndex &&
		log.Term(shard, uint64(r.ID)) == note.Term
}

// ForRoster is roster.Options.Cold.
func (n *Summaries) ForRoster(shard uint64) (own peer.ShardReport, on bool) {
	if !n.On() {
		return own, false
	}
	if _, r, ok := n.Own(shard); ok {
		if note, ok := n.Of(shard, r); ok {
			own = note.ShardReport
		}
	}
	return own, true
}

// Page implements peer.Cold. More follows while the stored notes are not all read.
func (n *Summaries) Page(after uint64, limit int) (changes []peer.ShardReport, to uint64, more bool) {
	listed := n.listed.Load()
	changes, to, more = n.Table.Page(after, limit)
	return changes, to, more || !listed
}

// Changed implements peer.Cold.
func (n *Summaries) Changed(shards []uint64) {
	n.mu.Lock()
	n.changed = append(n.changed, shards...)
	n.mu.Unlock()
	n.Changes.Notify()
	if n.cfg.OnColdReport != nil {
		n.cfg.OnColdReport(shards)
	}
}

// EachChanged visits the shards of the news. They count as news until all are visited.
func (n *Summaries) EachChanged(visit func(shard uint64)) {
	n.mu.Lock()
	shards := n.changed
	n.mu.Unlock()
	for _, shard := range shards {
		visit(shard)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changed = slices.Clone(n.changed[len(shards):])
}

func (n *Summaries) hasChanges() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.changed) > 0
}

// LastEntry implements peer.Cold. Only a replica that has all that it ever acknowledged answers.
func (n *Summaries) LastEntry(shard, replica uint64) (index, term uint64, err error) {
	log := n.engine.RaftLog()
	p, _ := n.cache.Catalog().Placement(shard)
	r, placed := p.OnHost(n.HostID)
	rec := n.journal.Get(datadir.ReplicaKey{Shard: shard, Replica: replica})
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
