package host

import (
	"context"
	"errors"
	"maps"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
)

// forgetShards drops what this host still has of the shards that the catalog has forgotten.
//
// The removal of a replica cannot do that. Until all hosts have removed theirs, messages and chunks of the shard may
// arrive, and the journal and the engine's folder say that this host's replica is gone.
func (h *RaftHost) forgetShards(ctx context.Context) {
	var warning task.Occasionally
	for ; ctx.Err() == nil; task.Pause(ctx, h.cfg.ReconcileInterval) {
		var errs []error
		for _, key := range h.journal.Without(h.Catalog().Forgotten) {
			if ctx.Err() == nil {
				errs = append(errs, h.forgetReplica(key))
			}
		}
		if err := errors.Join(append(errs, h.journal.Shorten())...); err != nil && warning.Due() {
			h.log.Warn("the files of deleted queues are not all removed", zap.Error(err))
		}
	}
}

// forgetReplica drops the journal's record last, so that a crash or an error leads to another attempt.
func (h *RaftHost) forgetReplica(key replicaKey) error {
	mu := h.shardLock(key.Shard)
	mu.Lock()
	defer mu.Unlock()
	stream := h.inbound.lock(key.Shard)
	defer stream.mu.Unlock()
	h.inbound.dropLocked(key.Shard, stream)
	if err := h.snapshotFiles().RemoveReplica(key); err != nil {
		return err
	}
	h.registry.RemoveShard(key.Shard)
	h.leaders.forget(key.Shard)
	h.copies.forget(key.Shard)
	h.outbound.forget(key.Shard)
	h.catchUp.mended.Delete(key)
	for leaving := range h.leaving.Range {
		if leaving.(replicaKey).Shard == key.Shard {
			h.leaving.Delete(leaving)
		}
	}
	h.journal.Forget(key)
	return nil
}

// forget drops the items of forgotten shards that no goroutine works on.
func (c *reconciler) forget(v *catalog.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.items, func(shard uint64, it *item) bool { return !it.busy && v.Forgotten(shard) })
}
