package host

import (
	"context"
	"errors"
	"maps"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
)

// forgetShards drops what this host still has of the shards that the catalog has forgotten.
//
// The removal of a replica cannot do that. Until all hosts have removed theirs, messages and chunks of the shard may
// arrive, and the journal and the engine's folder say that this host's replica is gone.
func (h *RaftHost) forgetShards(ctx context.Context) {
	var warning occasionally
	for ; ctx.Err() == nil; pause(ctx, h.cfg.ReconcileInterval) {
		var errs []error
		for _, key := range h.journal.without(h.Catalog().Forgotten) {
			if ctx.Err() == nil {
				errs = append(errs, h.forgetReplica(key))
			}
		}
		if err := errors.Join(append(errs, h.journal.shorten())...); err != nil && warning.due() {
			h.log.Warn("the files of deleted queues are not all removed", zap.Error(err))
		}
	}
}

// forgetReplica drops the journal's record last, so that a crash or an error leads to another attempt.
func (h *RaftHost) forgetReplica(key replicaKey) error {
	mu := h.shardLock(key.shard)
	mu.Lock()
	defer mu.Unlock()
	stream := h.inbound.lock(key.shard)
	defer stream.mu.Unlock()
	h.inbound.dropLocked(key.shard, stream)
	if err := h.snapshotFiles().removeReplica(key); err != nil {
		return err
	}
	h.registry.RemoveShard(key.shard)
	h.leaders.forget(key.shard)
	h.copies.forget(key.shard)
	h.outbound.forget(key.shard)
	h.catchUp.mended.Delete(key)
	for leaving := range h.leaving.Range {
		if leaving.(replicaKey).shard == key.shard {
			h.leaving.Delete(leaving)
		}
	}
	h.journal.forget(key)
	return nil
}

// forget drops the items of forgotten shards that no goroutine works on.
func (c *reconciler) forget(v *catalog.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.items, func(shard uint64, it *item) bool { return !it.busy && v.Forgotten(shard) })
}
