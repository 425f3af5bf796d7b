package host

import (
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// A shard with a witness may commit an entry that only one disk has, so its leader counts the copies by the followers'
// reports. In a shard of full replicas every quorum holds two. A shard may get its witness late: the followers then
// begin to report when the witness is planned, and the leader begins to count when the engine has added it.

// needsReports says whether the followers of a shard must report their disks. Those of a shard that began with one
// replica always do.
func needsReports(p catalog.Placement) bool {
	return p.BornSingle() || slices.ContainsFunc(p.Replicas, isWitnessSeat)
}

func isWitnessSeat(r catalog.Replica) bool {
	return r.Birth == catalog.BirthWitness && r.State <= catalog.ReplicaLost
}

// countsByReports says whether a shard's commits may leave the bodies on one disk. A replica that the engine knows and
// this host's catalog does not know yet may be a witness.
func (c *copies) countsByReports(p catalog.Placement) bool {
	met := func(id queue.ReplicaID) bool {
		_, ok := c.engine.HostOf(p.Shard, id)
		return ok
	}
	return p.BornSingle() || slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		return isWitnessSeat(r) && (r.Member || r.ID <= 3 || met(r.ID)) // A first witness is the third replica.
	}) || met(queue.ReplicaID(len(p.Replicas)+1))
}

// mustBegin returns this host's running replica of a shard, if that replica must report its disk and does not yet.
func (c *copies) mustBegin(p catalog.Placement) *running {
	if v, runs := c.engine.replicas.Load(p.Shard); runs && !v.(*running).hasWitness.Load() && needsReports(p) {
		return v.(*running)
	}
	return nil
}

// follow lets a running replica report its disk, once its shard is to get a witness. The replica goes on until it
// stops, because a leader with an older catalog may still count.
func (c *copies) follow(p catalog.Placement) {
	if run := c.mustBegin(p); run != nil {
		run.hasWitness.Store(true)
		c.reportOwn(run)
	}
}
