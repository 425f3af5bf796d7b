package host

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
)

// forgetShards drops what this host still has of the shards that the catalog has forgotten.
//
// The removal of a replica cannot do that. Until all hosts have removed theirs, messages and chunks of the shard may
// arrive, and the journal and the engine's folder say that this host's replica is gone.
func (c *reconciler) forgetShards(ctx context.Context) {
	var warning task.Occasionally
	var seen *catalog.View // nil: all replicas must be looked at
	for ; ctx.Err() == nil; task.Pause(ctx, c.cfg.ReconcileInterval) {
		v := c.roster.Catalog()
		var changed []uint64
		known := seen != nil
		if known {
			changed, known = v.ChangedSince(seen.Version())
		}
		changed = slices.DeleteFunc(changed, func(shard uint64) bool { return !v.Forgotten(shard) })
		for _, shard := range changed {
			c.peers.ForgetCold(shard)
			c.notes.Forget(shard)
		}
		var errs []error
		if !known || len(changed) > 0 {
			errs = c.forgetReplicas(ctx, v)
		}
		err := errors.Join(append(errs, c.journal.Shorten())...)
		if seen = v; err != nil {
			seen = nil
		}
		if err != nil && warning.Due() {
			c.log.Warn("the files of deleted queues are not all removed", zap.Error(err))
		}
	}
}

func (c *reconciler) forgetReplicas(ctx context.Context, v *catalog.View) (errs []error) {
	for _, key := range c.journal.Without(v.Forgotten) {
		if ctx.Err() == nil {
			c.catchUp.mended.Delete(key)
			c.mover.Forget(key.Shard)
			c.notes.Forget(key.Shard)
			errs = append(errs, c.runner.forget(key))
		}
	}
	return errs
}

// forget drops the journal's record last, so that a crash or an error leads to another attempt.
func (r *runner) forget(key replicaKey) error {
	mu := r.shardLock(key.Shard)
	mu.Lock()
	defer mu.Unlock()
	stream := r.inbound.lock(key.Shard)
	defer stream.mu.Unlock()
	r.inbound.dropLocked(key.Shard, stream)
	if err := r.disk.snapshotFiles().RemoveReplica(key); err != nil {
		return err
	}
	r.engine.registry.RemoveShard(key.Shard)
	r.engine.leaders.forget(key.Shard)
	r.copies.forget(key.Shard)
	r.outbound.forget(key.Shard)
	r.journal.Forget(key)
	return nil
}

// forget drops the items of forgotten shards that no goroutine works on.
func (c *reconciler) forget(v *catalog.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.items, func(shard uint64, it *item) bool { return !it.busy && v.Forgotten(shard) })
}
