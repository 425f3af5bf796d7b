package host

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue/code"
)

// notes knows this host's cold replicas (host/DESIGN.md#cold-shards), and implements peer.Cold.
type notes struct {
	service
	*cold.Table
	engine  *engine
	journal *datadir.Journal
	states  *states // nil on a witness host
	cache   *fleetview.Cache

	listed atomic.Bool // the reconciler has looked at all replicas once
	news   task.Signal // another host has reported a stop

	mu      sync.Mutex
	changed []uint64 // the shards of news
}

func newNotes(s service, e *engine, st *storage) *notes {
	return &notes{
		service: s, Table: cold.NewTable(), engine: e, journal: st.journal, states: st.states, cache: st.cache,
		news: task.NewSignal(),
	}
}

// on says whether idle shards stop. At catalog.LevelCold every host knows how to wake them.
func (n *notes) on() bool { return n.onIn(n.cache.Catalog()) }

func (n *notes) onIn(v *catalog.View) bool {
	return v.ShardCount() > n.cfg.ColdAbove && v.Reached(catalog.LevelCold) && v.MostLoad() > n.cfg.ColdAbove &&
		n.engine.raftLog.Load() != nil
}

// own returns this host's replica of a queue's shard, if that replica may be started.
func (n *notes) own(shard uint64) (p catalog.Placement, r catalog.Replica, ok bool) {
	p, _ = n.cache.Catalog().Placement(shard)
	r, ok = p.OnHost(n.cfg.HostID)
	return p, r, ok && p.QueueID != 0 && !p.Deleted && !r.State.Gone()
}

// of returns a replica's note, from the disk if need be. The replica may run again meanwhile.
func (n *notes) of(shard uint64, r catalog.Replica) (cold.Note, bool) {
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
func (n *notes) stored(shard uint64, r catalog.Replica) (note cold.Note, ok bool) {
	log := n.engine.raftLog.Load()
	rec := n.journal.Get(replicaKey{Shard: shard, Replica: uint64(r.ID)})
	if _, runs := n.engine.SelfReplica(shard); runs || !rec.Begun || rec.Lost || rec.Removing || rec.Starts > 0 {
		return note, false
	}
	marks, ok := log.Marks(shard, uint64(r.ID))
	if !ok || r.Birth == catalog.BirthWitness {
		note.ShardReport = peer.ShardReport{Shard: shard, Replica: uint64(r.ID), Cold: true}
		return note, ok
	}
	b, ok, err := n.states.store.Note(shard)
	if ok && err == nil {
		note, err = cold.Decode(shard, b)
	}
	if err != nil { // The replica is started, and that meets any damage.
		n.log.Debug("a note cannot be read", zap.Uint64("shard", shard), zap.Error(err))
	}
	return note, note.Cold && max(marks.Last, marks.SnapshotIndex) == note.LastIndex &&
		log.Term(shard, uint64(r.ID)) == note.Term
}

// forRoster is roster.Options.Cold.
func (n *notes) forRoster(shard uint64) (own peer.ShardReport, on bool) {
	if !n.on() {
		return own, false
	}
	if _, r, ok := n.own(shard); ok {
		if note, ok := n.of(shard, r); ok {
			own = note.ShardReport
		}
	}
	return own, true
}

// Page implements peer.Cold. More follows while the stored notes are not all read.
func (n *notes) Page(after uint64, limit int) (changes []peer.ShardReport, to uint64, more bool) {
	listed := n.listed.Load()
	changes, to, more = n.Table.Page(after, limit)
	return changes, to, more || !listed
}

// Changed implements peer.Cold.
func (n *notes) Changed(shards []uint64) {
	n.mu.Lock()
	n.changed = append(n.changed, shards...)
	n.mu.Unlock()
	n.news.Notify()
	if n.cfg.OnColdReport != nil {
		n.cfg.OnColdReport(shards)
	}
}

// eachChanged visits the shards of the news. They count as news until all are visited.
func (n *notes) eachChanged(visit func(shard uint64)) {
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

func (n *notes) hasNews() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.changed) > 0
}

// LastEntry implements peer.Cold. Only a replica that has all that it ever acknowledged answers.
func (n *notes) LastEntry(shard, replica uint64) (index, term uint64, err error) {
	log := n.engine.raftLog.Load()
	p, _ := n.cache.Catalog().Placement(shard)
	r, placed := p.OnHost(n.cfg.HostID)
	rec := n.journal.Get(replicaKey{Shard: shard, Replica: replica})
	forgot := placed && (uint64(r.ID) != replica || r.State != catalog.ReplicaPlanned && rec.Nonce != r.Nonce)
	if log == nil || rec.Lost || rec.Removing || forgot {
		return 0, 0, code.New(code.NotReplica, "this host has no log of replica %d of shard %d", replica, shard)
	}
	return log.LastEntry(shard, replica)
}

// idleness says when a running replica was last needed, as times since the host's start.
type idleness struct {
	applied atomic.Int64 // it started, or applied an entry
	touched atomic.Int64 // a call or a message needed it; stopping: it goes cold
	rest    atomic.Uint32
	leaving atomic.Bool // the cooler has planned its stop
}

const (
	stopping = -1
	// touchGrain saves a busy replica most writes of idleness.touched.
	touchGrain = 10 * time.Millisecond
)

// touch keeps the replica from going cold for leastIdle. It returns false if that is too late.
func (i *idleness) touch(now time.Duration) bool {
	for {
		was := i.touched.Load()
		if was == stopping || now-time.Duration(was) < touchGrain || i.touched.CompareAndSwap(was, int64(now)) {
			return was != stopping
		}
	}
}
