package lifecycle

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// Damage to one replica's state on disk affects only that shard. If the damage only makes a read fail, the replica
// keeps running. Otherwise the replica is stopped. Either way, this host reports the damage to the other
// hosts, and package catchup heals the replica in place. If that fails, the catalog's leader has it rebuilt, provided
// that the other replicas can go on meanwhile.
//
// The damage is not recorded on disk. After a restart, the replica starts like any other, and may meet the damage
// again. Its data are removed only after it has left its shard.

// isDamage reports whether an error is a checksum mismatch in the store or in a record, so that the disk is at fault.
// Other corruption may be a bug that every replica has, and is left to an operator.
func isDamage(err error) bool {
	return store.IsDamaged(err) || errors.Is(err, queue.ErrDamaged)
}

// noteDamage records and logs that a replica of this host is damaged, and wakes the catch-up, which heals it.
func (f *Failures) noteDamage(shard uint64, id queue.ReplicaID, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.damages[shard] == id {
		return
	}
	f.damages[shard] = id
	f.wakeCatchUp.Notify()
	f.Log.Error("a replica is damaged on this host's disk", event.Is("replica-damaged"), zap.Uint64("shard", shard),
		zap.Uint64("replica", uint64(id)), zap.Error(err))
}

// ReadFailed records the replica as damaged if a read's error shows damage. err may be nil. The replica keeps running.
func (f *Failures) ReadFailed(shard uint64, err error) {
	if id, ok := f.engine.SelfReplica(shard); ok && isDamage(err) {
		f.noteDamage(shard, id, err)
	}
}

// checkReplay fails the start of a replica if a referenced record behind its snapshot record is damaged. The engine
// would read that record at the start, only to skip it, and the damage would then cost the host its whole log. The
// replica stays stopped, and is healed.
func (r *Runner) checkReplay(key datadir.ReplicaKey) error {
	log := r.engine.RaftLog()
	shard, err := r.store.Shard(key.Shard)
	if err != nil || log == nil {
		return nil // If the shard does not open, the state machine reports that.
	}
	marks, _ := log.Marks(key.Shard, key.Replica)
	if err = shard.VerifyReferences(marks.SnapshotIndex+1, nil); !isDamage(err) {
		return nil // Any other error is left to the engine.
	}
	r.failures.noteDamage(key.Shard, queue.ReplicaID(key.Replica), err)
	r.failures.add(key.Shard, &failure{err: err, permanent: true, damaged: true})
	return err
}

// ScrubOnFault waits for background errors of the store, such as a compaction that meets a bad block. It then scans the
// damaged tables to find the replicas that are affected. It runs until ctx ends.
func (f *Failures) ScrubOnFault(ctx context.Context) {
	for f.store != nil {
		select {
		case <-ctx.Done():
			return
		case <-f.storeFaults:
			f.store.ScrubDamaged(ctx, f.ReadFailed)
		}
	}
}

// Damaged returns this host's damaged replicas, sorted by shard.
func (f *Failures) Damaged() []peer.DamagedReplica {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []peer.DamagedReplica
	for shard, id := range f.damages {
		out = append(out, peer.DamagedReplica{Shard: shard, Replica: uint64(id)})
	}
	slices.SortFunc(out, func(a, b peer.DamagedReplica) int { return int(a.Shard) - int(b.Shard) })
	return out
}

// IsDamaged reports whether this host's replica of a shard is damaged.
func (f *Failures) IsDamaged(shard uint64) bool {
	return slices.ContainsFunc(f.Damaged(), func(d peer.DamagedReplica) bool { return d.Shard == shard })
}
