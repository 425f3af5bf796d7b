package storage

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"unicode"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Verdicts holds the standings of this host's own replicas, in memory and in the quarantine folder. Safe for concurrent
// use.
type Verdicts struct {
	dir *quarantineDir

	mu  sync.Mutex
	own map[datadir.ReplicaKey]Standing
}

func newVerdicts(dataDir string) *Verdicts {
	return &Verdicts{dir: newQuarantineDir(dataDir), own: map[datadir.ReplicaKey]Standing{}}
}

// load reads the stored standings, before any replica starts.
func (v *Verdicts) load(log *zap.Logger) error {
	keys, err := v.dir.replicas()
	for _, key := range keys {
		err = errors.Join(err, v.dir.remove(key, evidenceFile+".next"), v.dir.remove(key, standingFile+".next"))
		if key.Shard == catalog.ShardID {
			err = errors.Join(err, v.dir.remove(key, keptCatalogFile+".next"))
		}
		s := v.dir.standing(key)
		v.Set(key, s)
		if s.Quarantined {
			LogQuarantine(log, key, s)
		}
	}
	if err != nil {
		return fmt.Errorf("read which replicas are quarantined: %w: give this host access to %s", err, v.dir.path)
	}
	return nil
}

// Get returns a replica's standing, which is zero if nothing is known against it.
func (v *Verdicts) Get(key datadir.ReplicaKey) Standing {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own[key]
}

// Set changes a replica's standing in memory. SaveStanding or RemoveStanding makes the change durable.
func (v *Verdicts) Set(key datadir.ReplicaKey, s Standing) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s == (Standing{}) {
		delete(v.own, key)
	} else {
		v.own[key] = s
	}
}

// LogQuarantine logs that a replica is quarantined, and why.
func LogQuarantine(log *zap.Logger, key datadir.ReplicaKey, s Standing) {
	if key.Shard == catalog.ShardID {
		log.Error("this host's replica of the catalog is quarantined, and the host uses the other replicas",
			event.Is("catalog-quarantined"), zap.Stringer("code", code.MetadataQuarantined),
			zap.Uint64("replica", key.Replica), zap.Uint64("index", s.Index), zap.String("reason", s.Reason))
		return
	}
	log.Error("a replica is quarantined, and serves nothing until it is healed", event.Is("replica-quarantined"),
		zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", s.Index),
		zap.String("reason", s.Reason))
}

// Standing says whether a full replica may be trusted. The zero value means that nothing is known against it.
type Standing struct {
	// Quarantined says that the replica's state is wrong. Heal says that it is repaired without an operator's order.
	Quarantined, Heal bool
	// Disputed says that the replica differs from another replica, and that nobody knows which is right.
	Disputed bool
	// Unproven says that the replica has fetched its state, or has keys in a damaged block that the store has repaired,
	// and that no comparison with the other replicas has confirmed the state since.
	Unproven bool
	// Serving is the replica that serves the shard during a dispute.
	Serving queue.ReplicaID
	// Index is the log index at which the difference was found, or of the fetched state.
	Index uint64
	// Reason explains a quarantine in one printable line of at most 512 bytes.
	Reason string
}

// CleanReason turns any text into one printable line of at most 512 bytes.
func CleanReason(reason string) string {
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "?")
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, reason)
}

// maxReasonBytes bounds the reason of a Standing.
const maxReasonBytes = 512

// All returns a copy of the standings that are not zero.
func (v *Verdicts) All() map[datadir.ReplicaKey]Standing {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.own)
}

// SaveStanding writes a replica's present standing to its file in the quarantine folder, durably.
func (v *Verdicts) SaveStanding(key datadir.ReplicaKey) error {
	return v.dir.saveStanding(key, v.Get(key))
}

// RemoveStanding removes the file that stores a replica's standing, durably. The standing in memory stays.
func (v *Verdicts) RemoveStanding(key datadir.ReplicaKey) error {
	return v.dir.remove(key, standingFile)
}

// SaveEvidence replaces a replica's evidence, the file that describes how it differs from the other replicas. It
// removes the oldest evidence of other replicas if the folder needs the room.
func (v *Verdicts) SaveEvidence(key datadir.ReplicaKey, data []byte) error {
	return v.dir.saveEvidence(key, data)
}

// Evidence returns the newest stored description of how a replica of the shard differs from the others, or nil.
func (v *Verdicts) Evidence(shard uint64) ([]byte, error) { return v.dir.evidence(shard) }

// RemoveEvidence removes a replica's evidence, durably.
func (v *Verdicts) RemoveEvidence(key datadir.ReplicaKey) error {
	return v.dir.remove(key, evidenceFile)
}

// Stored lists the replicas that have a standing or evidence stored in the quarantine folder.
func (v *Verdicts) Stored() ([]datadir.ReplicaKey, error) { return v.dir.replicas() }

// ReadStanding returns the standing that a data directory has stored for a replica. It takes no lock.
func ReadStanding(dataDir string, key datadir.ReplicaKey) Standing {
	return newQuarantineDir(dataDir).standing(key)
}
