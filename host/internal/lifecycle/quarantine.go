package lifecycle

import (
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// smallEvidenceBytes is the evidence that is stored even on a nearly full disk.
const smallEvidenceBytes = 1 << 20

// Quarantine marks this host's replica of a shard as wrong. The replica serves nothing once the call returns. If the
// argument heal is true, the replica is then healed in place, or rebuilt if that fails. A repeated call can turn
// healing on but not off, and a quarantine replaces a dispute. The only error is NOT_REPLICA.
func (i *Isolation) Quarantine(shard uint64, replica queue.ReplicaID, index uint64, reason string, heal bool) error {
	if err := i.checkPresent(shard, replica); err != nil {
		return err
	}
	key := datadir.ReplicaKey{Shard: shard, Replica: uint64(replica)}
	isNew := false
	i.setStanding(key, func(s storage.Standing) storage.Standing {
		if !s.Quarantined {
			isNew = !s.Disputed
			s = storage.Standing{Quarantined: true, Index: index, Reason: storage.CleanReason(reason)}
			storage.LogQuarantine(i.Log, key, s)
		}
		s.Heal = s.Heal || heal && shard != catalog.ShardID
		return s
	})
	if i.keepCatalog(key, isNew) && heal && shard == catalog.ShardID {
		i.setStanding(key, func(s storage.Standing) storage.Standing { s.Heal = s.Quarantined; return s })
	}
	return nil
}

// AwaitsOperator says whether Config.ManualHeal keeps a replica as it is, even if the replica is damaged too.
func (i *Isolation) AwaitsOperator(key datadir.ReplicaKey) bool {
	return i.cfg.ManualHeal && i.verdicts.Get(key).Quarantined
}

// Dispute records that this host's replica differs from another replica, and that no majority decides which is right.
// The argument serving names the only replica that serves the shard during the dispute. A quarantine, or a dispute at a
// later index, stays as it is.
func (i *Isolation) Dispute(shard uint64, replica queue.ReplicaID, index uint64, serving queue.ReplicaID) error {
	if err := i.checkPresent(shard, replica); err != nil {
		return err
	}
	if serving == 0 {
		return code.New(code.InvalidArgument, "serving: name the replica of shard %d that is to serve", shard)
	}
	key := datadir.ReplicaKey{Shard: shard, Replica: uint64(replica)}
	isNew := false
	i.setStanding(key, func(s storage.Standing) storage.Standing {
		if s.Quarantined || s.Index > index {
			return s
		}
		isNew = !s.Disputed
		return storage.Standing{Disputed: true, Serving: serving, Index: index}
	})
	i.keepCatalog(key, isNew)
	return nil
}

// EndDispute removes the dispute of this host's replica of a shard, if there is one. After an error the dispute stays.
func (i *Isolation) EndDispute(shard uint64) error {
	_, err := i.lift(i.present(shard), func(s storage.Standing) bool { return s.Disputed })
	return err
}

// Release lifts the quarantine of this host's replica, or lets an unproven replica serve without a comparison, on an
// operator's order. After an error the standing stays.
func (i *Isolation) Release(shard uint64) error {
	key := i.present(shard)
	lifted, err := i.lift(key, func(s storage.Standing) bool { return s.Quarantined || s.Unproven })
	if lifted {
		i.Log.Warn("an operator has accepted a replica's state as it is", event.Is("replica-released"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica))
	}
	return err
}

// SaveEvidence stores a description of how this host's replica differs, and replaces the replica's earlier evidence. It
// refuses evidence that is too large, or that would nearly fill the disk.
func (i *Isolation) SaveEvidence(shard uint64, replica queue.ReplicaID, data []byte) error {
	switch err := i.checkPresent(shard, replica); {
	case err != nil:
		return err
	case len(data) > storage.MaxEvidenceBytes:
		return code.New(code.TooLarge, "evidence: %d bytes, at most %d are stored", len(data), storage.MaxEvidenceBytes)
	case len(data) > smallEvidenceBytes && uint64(len(data)) > i.disk.Spare():
		return code.New(code.StorageHighWatermark, "the disk has no room for %d bytes of evidence", len(data))
	}
	defer i.Wake() // The queue may have been deleted meanwhile, and Run then removes the file.
	return i.verdicts.SaveEvidence(datadir.ReplicaKey{Shard: shard, Replica: uint64(replica)}, data)
}

func (i *Isolation) checkPresent(shard uint64, replica queue.ReplicaID) error {
	if replica == 0 || i.present(shard).Replica != uint64(replica) {
		return code.New(code.NotReplica, "host %d holds no full replica %d of shard %d", i.HostID, replica, shard)
	}
	return nil
}
