package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/health"
)

// applyAllowance is how long an apply may take before the engine counts as waiting. The store holds writes up for some
// seconds when its compactions fall behind.
const applyAllowance = 3500 * time.Millisecond

// steps notes how the engine's step workers and applies get on. A worker with a replica saves to the log with every
// tick, also if there is nothing to save. Times are uptimes. Safe for concurrent use.
type steps struct {
	now     func() time.Duration
	workers []stepWorker
	writes  health.Meter
	load    writeLoad

	mu       sync.Mutex
	applying map[uint64]time.Duration // by shard, since when

	beforeSave atomic.Pointer[func([]raftpb.Update)] // a test's slow disk
}

type stepWorker struct {
	replicas atomic.Int64
	last     atomic.Int64 // when it last went round, or got its first replica
	saving   atomic.Int64 // when the save under way began; 0: none is
}

func newSteps(workers uint64, now func() time.Duration) *steps {
	return &steps{now: now, workers: make([]stepWorker, workers), applying: map[uint64]time.Duration{}}
}

// count takes the start (1) or the stop (-1) of a shard's replica.
func (s *steps) count(shard uint64, change int64) {
	w := &s.workers[shard%uint64(len(s.workers))]
	if w.replicas.Load() == 0 {
		w.last.Store(int64(s.now()))
	}
	w.replicas.Add(change)
}

// update takes the beginning or the end of an apply.
func (s *steps) update(shard uint64, begins bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if begins {
		s.applying[shard] = s.now()
	} else {
		delete(s.applying, shard)
	}
}

// waits returns the age of the oldest save under way, and how long the engine has stood still. Nothing before from
// counts.
func (s *steps) waits(from time.Duration) (disk, engine time.Duration) {
	now := s.now()
	for i := range s.workers {
		w := &s.workers[i]
		if began := time.Duration(w.saving.Load()); began != 0 {
			disk = max(disk, now-max(began, from))
		} else if w.replicas.Load() > 0 {
			engine = max(engine, now-max(time.Duration(w.last.Load()), from))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, began := range s.applying {
		engine = max(engine, now-max(began, from)-applyAllowance)
	}
	return disk, engine
}

// steppedLogs makes a log that tells steps and saved of each save.
type steppedLogs struct {
	config.LogDBFactory
	steps *steps
	saved func([]raftpb.Update)
	wrap  func(raftio.ILogDB) raftio.ILogDB
}

// Create implements config.LogDBFactory.
func (f steppedLogs) Create(c config.NodeHostConfig, busy config.LogDBCallback, a, b []string) (raftio.ILogDB, error) {
	log, err := f.LogDBFactory.Create(c, busy, a, b)
	if err != nil {
		return nil, err
	}
	return steppedLog{f.wrap(log), f.steps, f.saved}, nil
}

type steppedLog struct {
	raftio.ILogDB
	steps *steps
	saved func([]raftpb.Update)
}

// SaveRaftState implements raftio.ILogDB. The engine numbers its workers from 1.
func (l steppedLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	w, began := &l.steps.workers[worker-1], l.steps.now()
	w.saving.Store(int64(max(began, 1)))
	if before := l.steps.beforeSave.Load(); before != nil {
		(*before)(updates)
	}
	err := l.ILogDB.SaveRaftState(updates, worker)
	if err == nil {
		l.saved(updates)
	}
	now := l.steps.now()
	w.last.Store(int64(now))
	w.saving.Store(0)
	if bytes, durable := savedBytes(updates); durable {
		l.steps.writes.Wrote(began, now, bytes)
		l.steps.load.add(now, updates, bytes)
	}
	return err
}

// savedBytes returns the size of the commands in a save, and whether the save has entries, and so an fsync.
func savedBytes(updates []raftpb.Update) (bytes int, durable bool) {
	for i := range updates {
		for j := range updates[i].EntriesToSave {
			bytes, durable = bytes+len(updates[i].EntriesToSave[j].Cmd), true
		}
	}
	return bytes, durable
}
