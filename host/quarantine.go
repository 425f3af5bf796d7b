package host

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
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

// Quarantine isolates this host's replica of a shard: the replica serves nothing once the call returns. With heal the
// replica is healed in place, or else rebuilt. A repeat can only turn heal on. A quarantine replaces a dispute.
//
// The only error is NOT_REPLICA. If the mark cannot be written, the quarantine holds and the host tries again.
func (h *RaftHost) Quarantine(shard uint64, replica queue.ReplicaID, index uint64, reason string, heal bool) error {
	if err := h.checkPresent(shard, replica); err != nil {
		return err
	}
	key := replicaKey{Shard: shard, Replica: uint64(replica)}
	h.isolation.impose(key, func(s Standing) Standing {
		if !s.Quarantined {
			s = Standing{Quarantined: true, Index: index, Reason: cleanReason(reason)}
			h.logQuarantine(key, s)
		}
		s.Heal = s.Heal || heal
		return s
	})
	return nil
}

func (h *RaftHost) logQuarantine(key replicaKey, s Standing) {
	h.log.Error("a replica is quarantined, and serves nothing until it is healed", event.Is("replica-quarantined"),
		zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", s.Index),
		zap.String("reason", s.Reason))
}

// Dispute marks this host's replica as one side of an undecided difference. The shard is then served by one replica:
// serving, while that replica can. A quarantine, or a dispute of a later index, stays. The mark is written as by
// Quarantine.
func (h *RaftHost) Dispute(shard uint64, replica queue.ReplicaID, index uint64, serving queue.ReplicaID) error {
	if err := h.checkPresent(shard, replica); err != nil {
		return err
	}
	if serving == 0 {
		return code.New(code.InvalidArgument, "serving: name the replica of shard %d that is to serve", shard)
	}
	h.isolation.impose(replicaKey{Shard: shard, Replica: uint64(replica)}, func(s Standing) Standing {
		if s.Quarantined || s.Index > index {
			return s
		}
		return Standing{Disputed: true, Serving: serving, Index: index}
	})
	return nil
}

// EndDispute removes the dispute mark of this host's replica, if there is one. After an error the dispute stays.
func (h *RaftHost) EndDispute(shard uint64) error {
	_, err := h.isolation.lift(h.present(shard), func(s Standing) bool { return s.Disputed })
	return err
}

// Release lifts the quarantine of this host's replica, or waives its proof: the replica serves its state as it is. A
// rebuild that has begun goes on. After an error the standing stays.
func (h *RaftHost) Release(shard uint64) error {
	key := h.present(shard)
	lifted, err := h.isolation.lift(key, func(s Standing) bool { return s.Quarantined || s.Unproven })
	if lifted {
		h.log.Warn("an operator has accepted a replica's state as it is", event.Is("replica-released"),
			zap.Uint64("shard", shard), zap.Uint64("replica", key.Replica))
	}
	return err
}

// SaveEvidence stores up to 32 MiB about this host's replica, and replaces the replica's earlier evidence. Evidence
// outlives the replica, and goes with its queue or when newer evidence needs the room. More than 1 MiB is refused with
// STORAGE_HIGH_WATERMARK if the disk would be nearly full afterwards.
func (h *RaftHost) SaveEvidence(shard uint64, replica queue.ReplicaID, data []byte) error {
	switch err := h.checkPresent(shard, replica); {
	case err != nil:
		return err
	case len(data) > maxEvidenceBytes:
		return code.New(code.TooLarge, "evidence: %d bytes, at most %d are stored", len(data), maxEvidenceBytes)
	case len(data) > smallEvidenceBytes && uint64(len(data)) > h.disk.Spare():
		return code.New(code.StorageHighWatermark, "the disk has no room for %d bytes of evidence", len(data))
	}
	defer h.isolation.poke() // the queue may have been deleted meanwhile
	return h.isolation.dir.saveEvidence(replicaKey{Shard: shard, Replica: uint64(replica)}, data)
}

// Evidence returns the newest evidence that this host has of a shard, or nil.
func (h *RaftHost) Evidence(shard uint64) ([]byte, error) { return h.isolation.dir.evidence(shard) }

// present returns this host's full replica of a queue's shard, running or not. The replica is 0 if there is none.
func (h *RaftHost) present(shard uint64) replicaKey {
	p, _ := h.Catalog().Placement(shard)
	r, _ := p.OnHost(h.cfg.HostID)
	if shard == catalog.ShardID || p.Deleted || r.Birth == catalog.BirthWitness || r.State == catalog.ReplicaRemoved {
		return replicaKey{Shard: shard}
	}
	return replicaKey{Shard: shard, Replica: uint64(r.ID)}
}

func (h *RaftHost) checkPresent(shard uint64, replica queue.ReplicaID) error {
	if replica == 0 || h.present(shard).Replica != uint64(replica) {
		return code.New(code.NotReplica, "host %d holds no full replica %d of shard %d", h.cfg.HostID, replica, shard)
	}
	return nil
}

// loadMarks reads the stored standings, before any replica starts.
func (h *RaftHost) loadMarks() error {
	dir := h.isolation.dir
	keys, err := dir.replicas()
	for _, key := range keys {
		err = errors.Join(err, dir.remove(key, evidenceFile+".next"), dir.remove(key, markFile+".next"))
		s := dir.mark(key)
		h.isolation.set(key, s)
		if s.Quarantined {
			h.logQuarantine(key, s)
		}
	}
	if err != nil {
		return fmt.Errorf("read which replicas are quarantined: %w: give this host access to %s", err, dir.path)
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
