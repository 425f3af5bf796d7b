package host

import (
	"cmp"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
)

// markUnproven notes that a replica's state at index is fetched. A verdict gives way only once the state is healed.
// After an error the standing is in force, but not on disk yet.
func (i *isolation) markUnproven(key replicaKey, index uint64, healed bool) error {
	i.impose(key, func(s Standing) Standing {
		if (s.Quarantined || s.Disputed) && !healed {
			return s
		}
		return Standing{Unproven: true, Index: index}
	})
	return i.saved(key)
}

// distrust makes a replica unproven, unless it has a standing already: every other standing also lasts until a round.
func (i *isolation) distrust(key replicaKey) error {
	i.impose(key, func(s Standing) Standing { return cmp.Or(s, Standing{Unproven: true}) })
	return i.saved(key)
}

func (i *isolation) saved(key replicaKey) error {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	if i.unsaved[key] {
		return fmt.Errorf("the mark of shard %d cannot be written: check the disk", key.Shard)
	}
	return nil
}

// proven implements RaftHost.Proven.
func (i *isolation) proven(shard uint64, replica queue.ReplicaID, index uint64) error {
	key := replicaKey{Shard: shard, Replica: uint64(replica)}
	lifted, err := i.lift(key, func(s Standing) bool { return s.Unproven && s.Index <= index })
	if lifted {
		i.log.Info("an unproven state agrees with the other replicas, and serves", event.Is("catch-up-proven"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", index))
	}
	return err
}

// guardRepair implements store.Options.GuardRepair. A repair may be false and leaves no wrong checksum, so each replica
// in the block is unproven on disk before the repair is written.
func (i *isolation) guardRepair(inBlock func(shard uint64) bool, repair func() error) (err error) {
	var keys []replicaKey
	var shards []uint64
	for _, key := range i.journal.Begun() {
		if i.roster.Present(key.Shard) == key && inBlock(key.Shard) {
			keys, shards = append(keys, key), append(shards, key.Shard)
		}
	}
	if i.cfg.OnRepair != nil {
		defer i.cfg.OnRepair(shards)()
	}
	for _, key := range keys {
		err = errors.Join(err, i.distrust(key))
		i.log.Warn("a replica has keys in a block that is repaired, and is unproven until a round agrees",
			event.Is("replica-repaired"), zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica))
	}
	if err != nil {
		return err
	}
	return repair()
}
