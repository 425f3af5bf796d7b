package host

import (
	"strings"
	"unicode"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	maxReasonBytes = 512
	// smallEvidenceBytes is the evidence that is stored even on a nearly full disk.
	smallEvidenceBytes = 1 << 20
)

// Standing is the verdict on one full replica (DESIGN.md#quarantine-and-dispute). The zero value is a sound replica.
type Standing struct {
	// Quarantined says that the replica is wrong, and Heal that the replica is healed unasked.
	Quarantined, Heal bool
	// Disputed says that the replica differs from another replica, and that nobody knows which is right.
	Disputed bool
	// Unproven says that the replica has fetched its state or has keys in a repaired block, and that no round has
	// agreed since.
	Unproven bool
	// Serving is the side of the dispute that is to serve.
	Serving queue.ReplicaID
	// Index is the log index of the verdict, or of the fetched state.
	Index uint64
	// Reason explains a quarantine in one printable line of at most 512 bytes.
	Reason string
}

// quarantine implements RaftHost.Quarantine.
func (i *isolation) quarantine(shard uint64, replica queue.ReplicaID, index uint64, reason string, heal bool) error {
	if err := i.checkPresent(shard, replica); err != nil {
		return err
	}
	key := replicaKey{Shard: shard, Replica: uint64(replica)}
	i.impose(key, func(s Standing) Standing {
		if !s.Quarantined {
			s = Standing{Quarantined: true, Index: index, Reason: cleanReason(reason)}
			logQuarantine(i.log, key, s)
		}
		s.Heal = s.Heal || heal
		return s
	})
	return nil
}

// dispute implements RaftHost.Dispute.
func (i *isolation) dispute(shard uint64, replica queue.ReplicaID, index uint64, serving queue.ReplicaID) error {
	if err := i.checkPresent(shard, replica); err != nil {
		return err
	}
	if serving == 0 {
		return code.New(code.InvalidArgument, "serving: name the replica of shard %d that is to serve", shard)
	}
	i.impose(replicaKey{Shard: shard, Replica: uint64(replica)}, func(s Standing) Standing {
		if s.Quarantined || s.Index > index {
			return s
		}
		return Standing{Disputed: true, Serving: serving, Index: index}
	})
	return nil
}

// release implements RaftHost.Release.
func (i *isolation) release(shard uint64) error {
	key := i.roster.Present(shard)
	lifted, err := i.lift(key, func(s Standing) bool { return s.Quarantined || s.Unproven })
	if lifted {
		i.log.Warn("an operator has accepted a replica's state as it is", event.Is("replica-released"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica))
	}
	return err
}

// saveEvidence implements RaftHost.SaveEvidence.
func (i *isolation) saveEvidence(shard uint64, replica queue.ReplicaID, data []byte) error {
	switch err := i.checkPresent(shard, replica); {
	case err != nil:
		return err
	case len(data) > maxEvidenceBytes:
		return code.New(code.TooLarge, "evidence: %d bytes, at most %d are stored", len(data), maxEvidenceBytes)
	case len(data) > smallEvidenceBytes && uint64(len(data)) > i.disk.Spare():
		return code.New(code.StorageHighWatermark, "the disk has no room for %d bytes of evidence", len(data))
	}
	defer i.poke() // the queue may have been deleted meanwhile
	return i.dir.saveEvidence(replicaKey{Shard: shard, Replica: uint64(replica)}, data)
}

func (i *isolation) checkPresent(shard uint64, replica queue.ReplicaID) error {
	if replica == 0 || i.roster.Present(shard).Replica != uint64(replica) {
		return code.New(code.NotReplica, "host %d holds no full replica %d of shard %d", i.cfg.HostID, replica, shard)
	}
	return nil
}

func cleanReason(reason string) string {
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "?")
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, reason)
}
