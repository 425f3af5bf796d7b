package lifecycle

import (
	"cmp"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/queue"
)

// MarkUnproven withholds a replica that gets a fetched state with the given index, until a comparison with the other
// replicas confirms that state. It replaces a quarantine or a dispute only if the argument healed is true. After an
// error the standing is in effect, but not on disk yet.
func (i *Isolation) MarkUnproven(key datadir.ReplicaKey, index uint64, healed bool) error {
	i.setStanding(key, func(s storage.Standing) storage.Standing {
		if (s.Quarantined || s.Disputed) && !healed {
			return s
		}
		return storage.Standing{Unproven: true, Index: index}
	})
	return i.saved(key)
}

// markRepaired makes a replica unproven, unless it has a standing already. Every other standing also lasts until the
// replicas are compared.
func (i *Isolation) markRepaired(key datadir.ReplicaKey) error {
	i.setStanding(key, func(s storage.Standing) storage.Standing { return cmp.Or(s, storage.Standing{Unproven: true}) })
	return i.saved(key)
}

func (i *Isolation) saved(key datadir.ReplicaKey) error {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	if i.unsaved[key] {
		return fmt.Errorf("the mark of shard %d cannot be written: check the disk", key.Shard)
	}
	return nil
}

// Proven records that this host's replica has agreed with another replica at an index, and lets an unproven replica
// serve again. After an error the replica stays unproven.
func (i *Isolation) Proven(shard uint64, replica queue.ReplicaID, index uint64) error {
	key := datadir.ReplicaKey{Shard: shard, Replica: uint64(replica)}
	lifted, err := i.lift(key, func(s storage.Standing) bool { return s.Unproven && s.Index <= index })
	if lifted {
		i.Log.Info("an unproven state agrees with the other replicas, and serves", event.Is("catch-up-proven"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", index))
	}
	return err
}

// GuardRepair wraps the store's repair of a damaged block (store.Options.GuardRepair). A repair may produce wrong data
// with a valid checksum. So each replica with keys in the block is marked unproven on disk before the repair is
// written.
func (i *Isolation) GuardRepair(inBlock func(shard uint64) bool, repair func() error) (err error) {
	var keys []datadir.ReplicaKey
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
		err = errors.Join(err, i.markRepaired(key))
		i.Log.Warn("a replica has keys in a block that is repaired, and is unproven until a round agrees",
			event.Is("replica-repaired"), zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica))
	}
	if err != nil {
		return err
	}
	return repair()
}
