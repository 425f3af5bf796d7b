package host

import (
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// steps notes when each of the engine's step workers last went round. A worker with a replica saves to the log with
// every tick, also if there is nothing to save.
type steps struct {
	begun time.Time
	last  []atomic.Int64 // by worker: the time since begun

	beforeSave atomic.Pointer[func([]raftpb.Update)] // a test's slow disk
}

func newSteps(workers uint64) *steps {
	return &steps{begun: time.Now(), last: make([]atomic.Int64, workers)}
}

// stalled says whether a step worker with a replica has stood still for a time, as on a disk that hangs.
func (e *engine) stalled(limit time.Duration) (stalled bool) {
	s := e.steps
	seen := make(map[uint64]bool, len(s.last))
	e.replicas.Range(func(shard, _ any) bool {
		worker := shard.(uint64) % uint64(len(s.last))
		seen[worker] = true
		stalled = time.Since(s.begun)-time.Duration(s.last[worker].Load()) > limit
		return !stalled && len(seen) < len(s.last)
	})
	return stalled
}

// steppedLogs makes a log that tells steps and saved of each save.
type steppedLogs struct {
	config.LogDBFactory
	steps *steps
	saved func([]raftpb.Update)
}

// Create implements config.LogDBFactory.
func (f steppedLogs) Create(c config.NodeHostConfig, busy config.LogDBCallback, a, b []string) (raftio.ILogDB, error) {
	log, err := f.LogDBFactory.Create(c, busy, a, b)
	if err != nil {
		return nil, err
	}
	return steppedLog{log, f.steps, f.saved}, nil
}

type steppedLog struct {
	raftio.ILogDB
	steps *steps
	saved func([]raftpb.Update)
}

// SaveRaftState implements raftio.ILogDB. The engine numbers its workers from 1.
func (l steppedLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	if before := l.steps.beforeSave.Load(); before != nil {
		(*before)(updates)
	}
	err := l.ILogDB.SaveRaftState(updates, worker)
	if err == nil {
		l.saved(updates)
	}
	l.steps.last[worker-1].Store(int64(time.Since(l.steps.begun)))
	return err
}
