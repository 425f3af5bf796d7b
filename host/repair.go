package host

import (
	"errors"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

// guardRepair implements store.Options.GuardRepair. A repair may be false and leaves no wrong checksum, so each replica
// in the block is unproven on disk before the repair is written.
func (h *RaftHost) guardRepair(inBlock func(shard uint64) bool, repair func() error) (err error) {
	for _, key := range h.journal.begun() {
		if h.present(key.shard) != key || !inBlock(key.shard) {
			continue
		}
		if h.cfg.OnRepair != nil {
			h.cfg.OnRepair(key.shard)
		}
		err = errors.Join(err, h.isolation.distrust(key))
		h.log.Warn("a replica has keys in a block that is repaired, and is unproven until a round agrees",
			event.Is("replica-repaired"), zap.Uint64("shard", key.shard), zap.Uint64("replica", key.replica))
	}
	if err != nil {
		return err
	}
	return repair()
}
