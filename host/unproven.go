package host

import (
	"cmp"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer"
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

// Proven tells that this host's replica has agreed with another replica at index. After an error an unproven replica
// stays unproven.
func (h *RaftHost) Proven(shard uint64, replica queue.ReplicaID, index uint64) error {
	key := replicaKey{Shard: shard, Replica: uint64(replica)}
	lifted, err := h.isolation.lift(key, func(s Standing) bool { return s.Unproven && s.Index <= index })
	if lifted {
		h.log.Info("an unproven state agrees with the other replicas, and serves", event.Is("catch-up-proven"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", index))
	}
	return err
}

// Unproven returns the fleet's unproven replicas, by shard.
func (h *RaftHost) Unproven() (out []peer.StandingReport) {
	for _, all := range *h.isolation.table.Load() {
		for _, s := range all {
			if s.Unproven {
				out = append(out, s)
			}
		}
	}
	slices.SortFunc(out, compareStandings)
	return out
}

// awaitsProof says whether a replica is unproven while a proven replica can serve in its place. A replica below the
// fetched index cannot: it may need the unproven replica's state to catch up.
func (h *RaftHost) awaitsProof(shard uint64, id queue.ReplicaID) bool {
	all := h.isolation.of(shard)
	if !all.of(id).Unproven {
		return false
	}
	leader, _, _, _ := h.Leader(shard)
	return slices.ContainsFunc(h.soundReplicas(shard), func(r catalog.Replica) bool {
		applied, known := h.appliedAt(shard, r.HostID)
		behind := known && applied < all.of(id).Index || h.farBehind(shard, r)
		return !all.of(r.ID).Unproven && (!behind || !all.of(leader).Unproven)
	})
}

// needsProof keeps the replica that a move takes out in service while a replica that stays awaits its proof.
func (h *RaftHost) needsProof(m catalog.Move) error {
	from, _ := h.hostOf(m.Shard, m.From)
	for _, s := range h.isolation.of(m.Shard) {
		id := queue.ReplicaID(s.Replica)
		if !m.Undo && id != m.From && h.awaitsProof(m.Shard, id) && h.seemsToRun(m.Shard, id) &&
			h.runs(m.Shard, m.From, from) {
			return moveWaits(m, "the state of replica %d is not proven yet", id)
		}
	}
	return nil
}
