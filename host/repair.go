package host

import (
	"errors"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

// guardRepair implements store.Options.GuardRepair. A repair may be false and leaves no wrong checksum, so each replica
// in the block is unproven on disk before the repair is written.
func (h *RaftHost) guardRepair(inBlock func(shard uint64) bool, repair func() error) (err error) {
	var keys []replicaKey
	var shards []uint64
	for _, key := range h.journal.Begun() {
		if h.present(key.Shard) == key && inBlock(key.Shard) {
			keys, shards = append(keys, key), append(shards, key.Shard)
		}
	}
	if h.cfg.OnRepair != nil {
		defer h.cfg.OnRepair(shards)()
	}
	for _, key := range keys {
		err = errors.Join(err, h.isolation.distrust(key))
		h.log.Warn("a replica has keys in a block that is repaired, and is unproven until a round agrees",
			event.Is("replica-repaired"), zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica))
	}
	if err != nil {
		return err
	}
	return repair()
}
