package catalog

import (
	"cmp"
	"slices"
)

// Turns returns the replicas that may lead, beginning with the replica whose turn it is. A queue of several partitions
// deals them to its hosts by partition number. Queues of one partition are dealt by shard id.
func (p Placement) Turns(partitions int, mayLead func(Replica) bool) []Replica {
	all := slices.DeleteFunc(slices.Clone(p.Replicas), func(r Replica) bool { return !mayLead(r) })
	slices.SortFunc(all, func(a, b Replica) int { return cmp.Compare(a.HostID, b.HostID) })
	turn := p.Shard
	if partitions > 1 {
		turn = uint64(p.Partition)
	}
	at := turn % uint64(max(len(all), 1))
	return slices.Concat(all[at:], all[:at])
}
