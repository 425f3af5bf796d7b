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

// ForgetShards drops what this host still has of the deleted shards that the catalog has forgotten, until ctx ends.
//
// This cleanup cannot be part of removing the replica. Until all hosts have removed their replicas, Raft messages and
// snapshot chunks of the shard may still arrive. The replica's record in the journal and its folder in dragonboat's
// directory must stay until then, to show that this host's replica is gone.
func (rc *Reconciler) ForgetShards(ctx context.Context) {
	var warning task.Occasionally
	var seen *catalog.View // nil if all replicas must be checked
	for ; ctx.Err() == nil; task.Pause(ctx, rc.ReconcileInterval) {
		v := rc.roster.Catalog()
		var changed []uint64
		known := seen != nil
		if known {
			changed, known = v.ChangedSince(seen.Version())
		}
		changed = slices.DeleteFunc(changed, func(shard uint64) bool { return !v.Forgotten(shard) })
		for _, shard := range changed {
			rc.peers.ForgetCold(shard)
			rc.summaries.Forget(shard)
		}
		var errs []error
		if !known || len(changed) > 0 {
			errs = rc.forgetReplicas(ctx, v)
		}
		err := errors.Join(append(errs, rc.journal.Shorten())...)
		if seen = v; err != nil {
			seen = nil
		}
		if err != nil && warning.Due() {
			rc.Log.Warn("the files of deleted queues are not all removed", zap.Error(err))
		}
	}
}

func (rc *Reconciler) forgetReplicas(ctx context.Context, v *catalog.View) (errs []error) {
	for _, key := range rc.journal.Without(v.Forgotten) {
		if ctx.Err() == nil {
			rc.catchUp.Forget(key)
			rc.mover.Forget(key.Shard)
			rc.summaries.Forget(key.Shard)
			errs = append(errs, rc.runner.Forget(key))
		}
	}
	return errs
}

// forget drops the reconciler's records of the deleted shards that the catalog has forgotten, except for those that are
// queued or being reconciled.
func (rc *Reconciler) forget(v *catalog.View) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	maps.DeleteFunc(rc.items, func(shard uint64, it *item) bool { return !it.busy && v.Forgotten(shard) })
}
