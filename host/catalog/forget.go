package catalog

import (
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// LevelForget is the level above LevelLabels, and includes that level. At this level the placement of a deleted shard
// goes when no host of the fleet has anything of the shard left. Shard ids are never used again, so an id that was
// given out and has no placement names a deleted shard.
const LevelForget = 5

// LevelCold is the level from which hosts may stop idle shards, and leave new shards unborn. Hosts and tenants may
// have many more partitions at this level.
const LevelCold = LevelForget

// Forgotten says whether a shard was deleted, and all hosts have removed their replicas of it.
func (v *View) Forgotten(shard uint64) bool { return v.d.forgotten(shard) }

func (d *data) forgotten(shard uint64) bool {
	_, placed := d.placements.Get(shard)
	return !placed && shard >= FirstQueueShard && shard < d.nextShard
}

// mayForget says whether no host needs to read a placement any more.
func (d *data) mayForget(p Placement) bool {
	return d.level >= LevelForget && p.Deleted && !slices.ContainsFunc(p.Replicas, func(r Replica) bool {
		return r.State != ReplicaRemoved && !d.removed[r.HostID]
	})
}

// forgetAll forgets the placements that waited for the level, or for a host that is now removed.
func (d *data) forgetAll() {
	for _, p := range d.placements.Values() {
		if d.mayForget(p) {
			d.put(p)
		}
	}
}

// reportOfForgotten answers a late report as the deleted shard's placement would.
func reportOfForgotten(c *ReplicaReport) *refusal {
	if c.Kind == ReportStarted {
		return refuse(code.QueueRetired, "shard %d is deleted", c.Shard)
	}
	return nil
}
