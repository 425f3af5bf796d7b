package host

import (
	"errors"
	"fmt"
	"sync"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

// verdicts are the standings of this host's own replicas, and the folder that keeps them over a restart.
type verdicts struct {
	dir *quarantineDir

	mu  sync.Mutex
	own map[replicaKey]Standing
}

func newVerdicts(dataDir string) *verdicts {
	return &verdicts{dir: newQuarantineDir(dataDir), own: map[replicaKey]Standing{}}
}

// load reads the stored standings, before any replica starts.
func (v *verdicts) load(log *zap.Logger) error {
	keys, err := v.dir.replicas()
	for _, key := range keys {
		err = errors.Join(err, v.dir.remove(key, evidenceFile+".next"), v.dir.remove(key, markFile+".next"))
		s := v.dir.mark(key)
		v.set(key, s)
		if s.Quarantined {
			logQuarantine(log, key, s)
		}
	}
	if err != nil {
		return fmt.Errorf("read which replicas are quarantined: %w: give this host access to %s", err, v.dir.path)
	}
	return nil
}

func (v *verdicts) get(key replicaKey) Standing {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own[key]
}

func (v *verdicts) set(key replicaKey, s Standing) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s == (Standing{}) {
		delete(v.own, key)
	} else {
		v.own[key] = s
	}
}

func logQuarantine(log *zap.Logger, key replicaKey, s Standing) {
	log.Error("a replica is quarantined, and serves nothing until it is healed", event.Is("replica-quarantined"),
		zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica), zap.Uint64("index", s.Index),
		zap.String("reason", s.Reason))
}
