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

// Failures knows which replicas of this host had to be stopped or are damaged (damage.go), and stops them.
type Failures struct {
	*env.Env
	cfg         *Config
	engine      *engine.Engine
	store       *store.Store // nil on a witness host
	storeFaults task.Signal
	wakeCatchUp task.Signal

	stop func(shard uint64) // the runner's

	wake task.Signal // a replica waits to be stopped

	mu      sync.Mutex
	stopped map[uint64]*failure        // by shard
	damages map[uint64]queue.ReplicaID // by shard
}

// failure is why a replica had to be stopped.
type failure struct {
	err       error
	evidence  string      // a file, if one was written
	permanent bool        // until the host starts again
	until     time.Time   // else it is started again then
	lasts     func() bool // if not nil, the replica also rests while this is true
	handled   bool
	damaged   bool // what is on this host's disk is at fault
}

// restartPause is how long a replica rests that was stopped because its state did not open or an install failed.
const restartPause = 5 * time.Second

// add is called in an engine's goroutine that waits until the replica is stopped.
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

// CheckStart returns why a replica must not be started now, nil if it may.
func (f *Failures) CheckStart(shard uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if why := f.stopped[shard]; why != nil && (why.permanent || time.Now().Before(why.until) || why.lasts != nil && why.lasts()) {
		return fmt.Errorf("the replica was stopped: %w", why.err)
	} else if why != nil {
		why.lasts = nil
	}
	return nil
}

// Run stops the replicas that wait for it.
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

// stopOne stops a stuck replica. The engine is told first, without the lock of starts: a start may be what is stuck.
func (f *Failures) stopOne(shard uint64, why *failure) {
	fields := []zap.Field{event.Is("replica-stuck"), zap.Uint64("shard", shard), zap.Error(why.err), zap.String("evidence", why.evidence)}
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

// Forget is called when a replica's data are removed: the next one of the shard begins anew.
func (f *Failures) Forget(shard uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.damages, shard)
	delete(f.stopped, shard)
}
