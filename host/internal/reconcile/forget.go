package reconcile

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
)

// ForgetShards drops what this host still has of the shards that the catalog has forgotten.
//
// The removal of a replica cannot do that. Until all hosts have removed theirs, messages and chunks of the shard may
// arrive, and the journal and the engine's folder say that this host's replica is gone.
func (c *Reconciler) ForgetShards(ctx context.Context) {
	var warning task.Occasionally
	var seen *catalog.View // nil: all replicas must be looked at
	for ; ctx.Err() == nil; task.Pause(ctx, c.ReconcileInterval) {
		v := c.roster.Catalog()
		var changed []uint64
		known := seen != nil
		if known {
			changed, known = v.ChangedSince(seen.Version())
		}
		changed = slices.DeleteFunc(changed, func(shard uint64) bool { return !v.Forgotten(shard) })
		for _, shard := range changed {
			c.peers.ForgetCold(shard)
			c.summaries.Forget(shard)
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
			c.Log.Warn("the files of deleted queues are not all removed", zap.Error(err))
		}
	}
}

func (c *Reconciler) forgetReplicas(ctx context.Context, v *catalog.View) (errs []error) {
	for _, key := range c.journal.Without(v.Forgotten) {
		if ctx.Err() == nil {
			c.catchUp.Forget(key)
			c.mover.Forget(key.Shard)
			c.summaries.Forget(key.Shard)
			errs = append(errs, c.runner.Forget(key))
		}
	}
	return errs
}

// forget drops the items of forgotten shards that no goroutine works on.
func (c *Reconciler) forget(v *catalog.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.items, func(shard uint64, it *item) bool { return !it.busy && v.Forgotten(shard) })
}
