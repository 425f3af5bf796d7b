package engine

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/health"
)

// applyAllowance is how long an apply may take before the engine counts as stalled. The store delays writes for some
// seconds when its compactions fall behind.
const applyAllowance = 3500 * time.Millisecond

// progress records whether dragonboat's step workers and the state machines make progress, for the health monitor. A
// worker that has a replica calls SaveRaftState in every tick, even with nothing to save, so each call is a sign of
// life. All times are the host's uptime. Safe for concurrent use.
type progress struct {
	now     func() time.Duration
	workers []stepWorker
	writes  health.Meter
	load    writeLoad

	mu       sync.Mutex
	applying map[uint64]time.Duration // when the unfinished apply of each shard began

	beforeSave atomic.Pointer[func([]raftpb.Update)] // lets a test slow the disk down
}

// stepWorker is the progress of one of dragonboat's step workers.
type stepWorker struct {
	replicas atomic.Int64
	last     atomic.Int64 // when the worker last finished a save, or got its first replica
	saving   atomic.Int64 // when the unfinished save began; 0 if there is none
}

func newProgress(workers uint64, now func() time.Duration) *progress {
	return &progress{now: now, workers: make([]stepWorker, workers), applying: map[uint64]time.Duration{}}
}

// count records the start (1) or the stop (-1) of a shard's replica.
func (p *progress) count(shard uint64, change int64) {
	w := &p.workers[shard%uint64(len(p.workers))]
	if w.replicas.Load() == 0 {
		w.last.Store(int64(p.now()))
	}
	w.replicas.Add(change)
}

// update records the beginning or the end of a shard's apply.
func (p *progress) update(shard uint64, begins bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if begins {
		p.applying[shard] = p.now()
	} else {
		delete(p.applying, shard)
	}
}

// waits implements Engine.Waits.
func (p *progress) waits(from time.Duration) (disk, engine time.Duration) {
	now := p.now()
	for i := range p.workers {
		w := &p.workers[i]
		if began := time.Duration(w.saving.Load()); began != 0 {
			disk = max(disk, now-max(began, from))
		} else if w.replicas.Load() > 0 {
			engine = max(engine, now-max(time.Duration(w.last.Load()), from))
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, began := range p.applying {
		engine = max(engine, now-max(began, from)-applyAllowance)
	}
	return disk, engine
}

// timedLogFactory wraps the Raft log in a timedLog.
type timedLogFactory struct {
	config.LogDBFactory
	progress *progress
	saved    func([]raftpb.Update)
	wrap     func(raftio.ILogDB) raftio.ILogDB
}

// Create implements config.LogDBFactory.
func (f timedLogFactory) Create(
	c config.NodeHostConfig, busy config.LogDBCallback, a, b []string,
) (raftio.ILogDB, error) {
	log, err := f.LogDBFactory.Create(c, busy, a, b)
	if err != nil {
		return nil, err
	}
	return timedLog{readCheckedLog{f.wrap(log)}, f.progress, f.saved}, nil
}

// timedLog wraps the Raft log. It records in l.progress when each save begins and ends, so that the health monitor
// notices a stalled disk. After each successful save, it calls l.saved with the updates that are now durable.
type timedLog struct {
	raftio.ILogDB
	progress *progress
	saved    func([]raftpb.Update)
}

// SaveRaftState implements raftio.ILogDB. The engine numbers its workers from 1.
func (l timedLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	w, began := &l.progress.workers[worker-1], l.progress.now()
	w.saving.Store(int64(max(began, 1)))
	if before := l.progress.beforeSave.Load(); before != nil {
		(*before)(updates)
	}
	err := l.ILogDB.SaveRaftState(updates, worker)
	if err == nil {
		l.saved(updates)
	}
	now := l.progress.now()
	w.last.Store(int64(now))
	w.saving.Store(0)
	if bytes, durable := savedBytes(updates); durable {
		l.progress.writes.Wrote(began, now, bytes)
		l.progress.load.add(now, updates, bytes)
	}
	return err
}

// savedBytes returns the size of the commands in a save. The second result reports whether the save has any entries,
// and so needs an fsync.
func savedBytes(updates []raftpb.Update) (bytes int, durable bool) {
	for i := range updates {
		for j := range updates[i].EntriesToSave {
			bytes, durable = bytes+len(updates[i].EntriesToSave[j].Cmd), true
		}
	}
	return bytes, durable
}

// Waits returns how long the oldest unfinished save has waited for the disk, and how long the engine has made no
// progress for another reason. The argument is an uptime of the host, and any waiting before that moment does not
// count.
func (e *Engine) Waits(from time.Duration) (disk, engine time.Duration) {
	return e.progress.waits(from)
}

// WriteMeter returns the meter of the log's fsyncs.
func (e *Engine) WriteMeter() *health.Meter { return &e.progress.writes }

// OnUpdate records that a shard's state machine begins or ends an apply, so that Waits notices an apply that hangs.
func (e *Engine) OnUpdate(shard uint64, begins bool) { e.progress.update(shard, begins) }
