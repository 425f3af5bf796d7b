package host

import (
	"time"

	"github.com/tierq/tierq/host/catalog"
)

// The methods of RaftHost that concern changes of layout, and the repair of silent hosts.

// The bounds of Config.RepairAfter.
const (
	LeastRepairAfter = 5 * time.Second
	MostRepairAfter  = 30 * 24 * time.Hour
)

// Repair says what the fleet will do about a host that is silent, or whose repair is paused.
type Repair struct {
	HostID uint64
	// State is scheduled, paused, repairing, blocked or done.
	State string
	// In is the time until a scheduled repair begins, or until a pause ends.
	In time.Duration
	// Replicas counts those that are left on the host.
	Replicas int
	// Reason says why some replica cannot be made anew as things stand; "" if nothing is known against any.
	Reason string
}

// Repairs returns the repairs by host. plan is the result of Planned.
func (h *RaftHost) Repairs(v *catalog.View, plan []catalog.Planned) (out []Repair) {
	for _, r := range h.planner.Repairs(v, plan) {
		out = append(out, Repair(r))
	}
	return out
}

// RepairAfter returns the silence after which the fleet repairs a host; 0: never.
func (h *RaftHost) RepairAfter() time.Duration { return h.peers.RepairAfter() }

// StateBytes estimates what a new full replica of a shard would have to get.
func (h *RaftHost) StateBytes(v *catalog.View, shard uint64) uint64 { return h.planner.Size(v, shard) }

// SpareBytes returns a host's free bytes above its low-space line. told is false if the host is silent.
func (h *RaftHost) SpareBytes(hostID uint64) (spare uint64, told bool) { return h.roster.Spare(hostID) }
