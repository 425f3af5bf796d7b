package lifecycle

import (
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/queue"
)

// present is Roster.Present, but also knows the running replica of the catalog. It asks the engine for that replica,
// because the cached catalog may be the wrong state itself.
func (i *Isolation) present(shard uint64) datadir.ReplicaKey {
	if run, err := i.engine.FullReplica(shard); err == nil && shard == catalog.ShardID {
		return run.Key()
	}
	return i.roster.Present(shard)
}

// openCatalog runs before a full replica of the catalog starts. A replica with a standing begins as withheld, until the
// next enforcement has found out whether it serves a dispute.
func (i *Isolation) openCatalog(run *engine.Replica) {
	s := i.verdicts.Get(run.Key())
	run.SetWithheld(s.Quarantined || s.Disputed)
	if i.cfg.OnCatalogStarted != nil {
		i.cfg.OnCatalogStarted(run.ID)
	}
}

// giveUpCatalogSide quarantines this host's side of a disputed catalog once a rebuild takes that side out. The other
// hosts cannot learn from the catalog that another side must serve, because they read the catalog from this side.
func (i *Isolation) giveUpCatalogSide() {
	key, v := i.present(catalog.ShardID), i.roster.Catalog()
	p, _ := v.Placement(catalog.ShardID)
	m, _ := v.Move(catalog.ShardID)
	s, id := i.verdicts.Get(key), queue.ReplicaID(key.Replica)
	if s.Disputed && v.Leaves(key.Shard, id) && p.Rebuilds(m) {
		// The only error says that the replica has stopped meanwhile.
		_ = i.Quarantine(key.Shard, id, s.Index, "an operator has given up this side of a dispute", true)
	}
}

// keepCatalog stores the state of a catalog's replica that has a standing, and says whether the state is on disk. That
// state lives in memory, so a restart or a rebuild would lose it. isNew says that the standing has just begun. The
// result is true for a queue's replica.
func (i *Isolation) keepCatalog(key datadir.ReplicaKey, isNew bool) (kept bool) {
	if key.Shard != catalog.ShardID || !isNew && i.verdicts.KeepsCatalog(key) {
		return true
	}
	v := i.engine.Catalog.View()
	if v == nil { // The replica is still starting.
		return false
	}
	path, err := i.verdicts.KeepCatalog(key, v)
	if err != nil {
		i.Log.Error("the state of the catalog's replica is not kept, so it is not healed: check the disk",
			zap.Error(err))
		return false
	}
	i.Log.Warn("the state of the catalog's replica is kept for inspection", zap.String("path", path))
	return true
}
