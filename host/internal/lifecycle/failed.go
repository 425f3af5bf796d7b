package lifecycle

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// Failures records the replicas of this host that have failed or are damaged, stops the failed ones, and says when they
// may start again. Safe for concurrent use.
type Failures struct {
	*env.Env
	cfg         *Config
	engine      *engine.Engine
	store       *store.Store // nil on a witness host
	storeFaults task.Signal
	wakeCatchUp task.Signal

	stop func(shard uint64) // is Runner.Stop

	wake task.Signal // is notified when a replica waits to be stopped

	mu      sync.Mutex
	stopped map[uint64]*failure        // by shard
	damages map[uint64]queue.ReplicaID // by shard
}

// failure describes why a replica had to be stopped, and for how long.
type failure struct {
	err       error
	evidence  string      // the path of a file with details, if one was written
	permanent bool        // the replica stays stopped until the host starts again
	until     time.Time   // unless the failure is permanent, it may start again at this time
	lasts     func() bool // if not nil, the replica also stays stopped while this returns true
	handled   bool
	damaged   bool // the data on this host's disk are at fault
}

// restartPause is how long a replica stays stopped after its state did not open, or the install of a snapshot failed.
const restartPause = 5 * time.Second

// add records a replica's failure, and asks Run to stop the replica. It must not stop the replica itself, because it is
// called on one of the engine's goroutines, and that goroutine then waits until the replica is stopped.
func (f *Failures) add(shard uint64, why *failure) {
	why.until = time.Now().Add(restartPause)
	if id, ok := f.engine.SelfReplica(shard); ok && why.damaged {
		f.noteDamage(shard, id, why.err)
	}
	f.mu.Lock()
	f.stopped[shard] = why
	f.mu.Unlock()
	f.wake.Notify()
}

// Poison stops a replica that cannot apply a committed entry. The replica stays stopped until the host starts again.
func (f *Failures) Poison(shard uint64, err error) { f.add(shard, &failure{err: err, permanent: true}) }

// CheckStart returns nil if a shard's replica may be started now, and otherwise the failure that keeps it stopped.
func (f *Failures) CheckStart(shard uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	why := f.stopped[shard]
	if why != nil && (why.permanent || time.Now().Before(why.until) || why.lasts != nil && why.lasts()) {
		return fmt.Errorf("the replica was stopped: %w", why.err)
	} else if why != nil {
		why.lasts = nil
	}
	return nil
}

// Run stops the failed replicas, until ctx ends.
func (f *Failures) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		}
		for shard, why := range f.unhandled() {
			f.stopOne(shard, why)
		}
	}
}

func (f *Failures) unhandled() map[uint64]*failure {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := make(map[uint64]*failure)
	for shard, why := range f.stopped {
		if !why.handled {
			why.handled = true
			found[shard] = why
		}
	}
	return found
}

// stopOne logs a failure, and stops the replica. It interrupts the replica before it takes the shard's lock, because a
// start that holds the lock may be what is stuck.
func (f *Failures) stopOne(shard uint64, why *failure) {
	fields := []zap.Field{
		event.Is("replica-stuck"), zap.Uint64("shard", shard), zap.Error(why.err), zap.String("evidence", why.evidence),
	}
	switch {
	case why.damaged:
		f.Log.Error("this replica's state is damaged: it is stopped until it is healed or rebuilt, or this host "+
			"starts again", fields...)
	case why.permanent:
		f.Log.Error("this replica cannot apply a committed entry: it is stopped until this host starts again, with a "+
			"version that can", fields...)
	default:
		f.Log.Error("this replica is stopped, and started again later", fields...)
	}
	f.engine.Interrupt(shard)
	if shard == catalog.ShardID {
		f.engine.Catalog.Release()
	}
	f.stop(shard)
	if why.permanent && f.cfg.OnPoisoned != nil {
		f.cfg.OnPoisoned(shard, why.err)
	}
}

// Forget drops a shard's failure and damage, after its replica's data were removed or healed.
func (f *Failures) Forget(shard uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.damages, shard)
	delete(f.stopped, shard)
}
