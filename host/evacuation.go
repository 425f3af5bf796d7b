package host

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/host/catalog"
)

// evacuation is the catalog's plan for the replicas that must leave their hosts, but sends no full replica to a host
// that lacks the room for its state.
func (h *RaftHost) evacuation(v *catalog.View) []catalog.Planned {
	plan := v.Evacuation(h.mayReceive)
	without := make(map[string][]catalog.Planned) // other plans, by the hosts that they leave out
	for i, m := range plan {
		if m.ToHost == 0 || m.Rebuild || !h.isFull(m.Shard, uint64(m.From)) {
			continue
		}
		small := h.tooSmall(v, m.Shard)
		if !slices.Contains(small, m.ToHost) {
			continue
		}
		key := fmt.Sprint(small)
		if without[key] == nil {
			without[key] = v.Evacuation(func(id uint64) bool { return h.mayReceive(id) && !slices.Contains(small, id) })
		}
		// All plans of one view name the same replicas in the same order.
		if plan[i] = without[key][i]; plan[i].ToHost == 0 {
			plan[i].Reason = fmt.Sprintf("host %d has no room for twice the partition's size: add space, or a host",
				m.ToHost)
		}
	}
	return plan
}

// tooSmall returns the hosts that lack the room for a shard's whole state.
func (h *RaftHost) tooSmall(v *catalog.View, shard uint64) (hostIDs []uint64) {
	size := h.outbound.size(shard)
	if _, leader, _, ok := h.Leader(shard); ok {
		report, _ := h.peers.Reported(leader, shard)
		size = max(size, report.StoredBytes)
	}
	for _, host := range v.Hosts() {
		if h.lacksRoom(host.ID, size) > 0 {
			hostIDs = append(hostIDs, host.ID)
		}
	}
	return hostIDs
}
