package lifecycle

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// A replica whose state on this host's disk is damaged is this shard's trouble alone: it is stopped, unless only a reader has met the damage, and
// told of in the reports to the other hosts. Its host heals it in place (fetchjob.go).
// If that fails, the catalog's leader has it rebuilt, if the others can go on meanwhile. Nothing of it is
// kept: after a restart the replica is started as any other, and meets the damage again or not. Its data are removed when it is out of
// its shard, and not before.

// isDamage says whether an error means that what the disk gives is not what was written: a checksum of the store or of a record does not
// match. Other corruption may be a bug that every replica has, and is left to an operator.
func isDamage(err error) bool {
	return store.IsDamaged(err) || errors.Is(err, queue.ErrDamaged)
}

// noteDamage notes that a replica of this host is damaged.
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

// ReadFailed implements RaftHost.ReadFailed.
func (f *Failures) ReadFailed(shard uint64, err error) {
	if id, ok := f.engine.SelfReplica(shard); ok && isDamage(err) {
		f.noteDamage(shard, id, err)
	}
}

// ScrubOnFault finds the replicas behind the damage that a compaction or any read meets, until ctx ends.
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
