package fleetview

import (
	"math"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/diskspace"
)

// IsLow says whether a host's disk is nearly full. A silent host's is not.
func (r *Roster) IsLow(hostID uint64) bool {
	if hostID == r.Self() {
		return r.o.Disk.IsLow()
	}
	return r.o.Peers.LowSpace(hostID)
}

// Headroom returns how many more bytes a host can use before it is filling up; see diskspace.Disk.Headroom. A host
// that does not say has either no limit, or with a nearly full disk no end of bytes to give away.
func (r *Roster) Headroom(hostID uint64) int64 {
	if hostID == r.Self() {
		return r.o.Disk.Headroom()
	}
	if bytes, told := r.o.Peers.Headroom(hostID); told {
		return bytes
	}
	if r.IsLow(hostID) {
		return math.MinInt64
	}
	return math.MaxInt64
}

// ShortHosts returns the full hosts whose disks are nearly full, and the others that are filling up, by id.
func (r *Roster) ShortHosts() (low, filling []uint64) {
	for _, h := range r.Catalog().Hosts() {
		switch {
		case h.Role != catalog.HostFull:
		case r.IsLow(h.ID):
			low = append(low, h.ID)
		case r.Headroom(h.ID) < 0:
			filling = append(filling, h.ID)
		}
	}
	return low, filling
}

// MayReceive says whether a host can be given a full replica now.
func (r *Roster) MayReceive(hostID uint64) bool {
	return r.Reachable(hostID) && !r.IsLow(hostID)
}

// MayHold says whether a host can be given a replica of its role now. A witness needs no room for messages.
func (r *Roster) MayHold(hostID uint64) bool {
	if other, _ := r.Catalog().Host(hostID); other.Role == catalog.HostWitness {
		return r.Reachable(hostID)
	}
	return r.MayReceive(hostID)
}

// Spare returns a host's room for whole states. told is false if the host is silent, or does not say.
func (r *Roster) Spare(hostID uint64) (bytes uint64, told bool) {
	if hostID == r.Self() {
		return r.o.Disk.Spare(), true
	}
	return r.o.Peers.SpareBytes(hostID)
}

// LacksRoom returns how many bytes a host lacks for a whole state; 0 also if the host does not say. An older version
// says only whether its disk is nearly full.
func (r *Roster) LacksRoom(hostID, stateBytes uint64) uint64 {
	spare, told := r.Spare(hostID)
	if stateBytes <= diskspace.SmallState || !told && !r.o.Peers.LowSpace(hostID) {
		return 0
	}
	need := diskspace.ForState(stateBytes)
	return need - min(need, spare)
}

// LowSpace returns the host of a shard's full replica whose disk is nearly full; 0 if there is none.
func (r *Roster) LowSpace(shard uint64) (hostID uint64) {
	p, _ := r.Placement(shard)
	for _, replica := range p.Replicas {
		if replica.Birth == catalog.BirthWitness || replica.State >= catalog.ReplicaLost {
			continue
		}
		if r.IsLow(replica.HostID) {
			return replica.HostID
		}
	}
	return 0
}
