package host

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// troubles knows which replicas of this host had to be stopped or are damaged (damage.go), and stops them.
type troubles struct {
	service
	engine      *engine
	states      *states // nil on a witness host
	wakeCatchUp task.Signal

	stop func(shard uint64) // the runner's

	wake task.Signal // a replica waits to be stopped

	mu      sync.Mutex
	stopped map[uint64]*trouble        // by shard
	damages map[uint64]queue.ReplicaID // by shard
}

// trouble is why a replica had to be stopped.
type trouble struct {
	err      error
	evidence string      // a file, if one was written
	forGood  bool        // until the host starts again
	until    time.Time   // else it is started again then
	lasts    func() bool // if not nil, the replica also rests while this is true
	handled  bool
	damaged  bool // what is on this host's disk is at fault
}

// restartPause is how long a replica rests that was stopped because its state did not open or an install failed.
const restartPause = 5 * time.Second

// stuck is called in an engine's goroutine that waits until the replica is stopped.
func (t *troubles) stuck(shard uint64, why *trouble) {
	why.until = time.Now().Add(restartPause)
	if id, ok := t.engine.SelfReplica(shard); ok && why.damaged {
		t.noteDamage(shard, id, why.err)
	}
	t.mu.Lock()
	t.stopped[shard] = why
	t.mu.Unlock()
	t.wake.Notify()
}

// resting returns why a replica must not be started now, nil if it may.
func (t *troubles) resting(shard uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if why := t.stopped[shard]; why != nil && (why.forGood || time.Now().Before(why.until) || why.lasts != nil && why.lasts()) {
		return fmt.Errorf("the replica was stopped: %w", why.err)
	} else if why != nil {
		why.lasts = nil
	}
	return nil
}

// run stops the replicas that wait for it.
func (t *troubles) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}
		for shard, why := range t.unhandled() {
			t.stopOne(shard, why)
		}
	}
}

func (t *troubles) unhandled() map[uint64]*trouble {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := make(map[uint64]*trouble)
	for shard, why := range t.stopped {
		if !why.handled {
			why.handled = true
			found[shard] = why
		}
	}
	return found
}

// stopOne stops a stuck replica. The engine is told first, without the lock of starts: a start may be what is stuck.
func (t *troubles) stopOne(shard uint64, why *trouble) {
	fields := []zap.Field{event.Is("replica-stuck"), zap.Uint64("shard", shard), zap.Error(why.err), zap.String("evidence", why.evidence)}
	switch {
	case why.damaged:
		t.log.Error("this replica's state is damaged: it is stopped until it is healed or rebuilt, or this host "+
			"starts again", fields...)
	case why.forGood:
		t.log.Error("this replica cannot apply a committed entry: it is stopped until this host starts again, with a "+
			"version that can", fields...)
	default:
		t.log.Error("this replica is stopped, and started again later", fields...)
	}
	if id, ok := t.engine.SelfReplica(shard); ok {
		if err := t.engine.nodeHost.StopReplica(shard, uint64(id)); err != nil {
			t.log.Debug("replica not stopped", zap.Uint64("shard", shard), zap.Error(err))
		}
	}
	if shard == catalog.ShardID {
		t.engine.catalogMachine.Release()
	}
	t.stop(shard)
	if why.forGood && t.cfg.OnPoisoned != nil {
		t.cfg.OnPoisoned(shard, why.err)
	}
}

// forget is called when a replica's data are removed: the next one of the shard begins anew.
func (t *troubles) forget(shard uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.damages, shard)
	delete(t.stopped, shard)
}
