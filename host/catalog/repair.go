package catalog

import (
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// WhySilent is the reason of a move that replaces a replica of a host which has been silent for long.
const WhySilent = "silent"

// Repair is what the fleet means to do about a silent host. Most hosts have the zero value.
type Repair struct {
	// Due says that the host's replicas are to be made anew on other hosts. The host stays in the fleet.
	Due bool
	// PausedUntilMs is the Unix time before which no repair of the host becomes due.
	PausedUntilMs uint64
}

// SetRepair says that a host's repair is due, or no longer is. A repair that is paused at NowMs is refused with
// MutationFenced. The same again is OK. The command needs LevelLayouts.
type SetRepair struct {
	HostID uint64
	Due    bool
	NowMs  uint64 // Unix time
}

// PauseRepair keeps the replicas of a host where they are until a Unix time; 0 ends the pause. Moves that have begun go
// on. The same again is OK. The command needs LevelLayouts.
type PauseRepair struct{ HostID, UntilMs uint64 }

func (*SetRepair) tag() uint8   { return tagSetRepair }
func (*PauseRepair) tag() uint8 { return tagPauseRepair }

func (c *SetRepair) encode(e *encoder) {
	e.u64(c.HostID)
	e.bool(c.Due)
	e.u64(c.NowMs)
}

func (c *PauseRepair) encode(e *encoder) {
	e.u64(c.HostID)
	e.u64(c.UntilMs)
}

const repairBytes = 8 + 1 + 8

func (e *encoder) repair(hostID uint64, r Repair) {
	e.u64(hostID)
	e.bool(r.Due)
	e.u64(r.PausedUntilMs)
}

func (d *decoder) repair() (hostID uint64, r Repair) {
	if hostID, r = d.u64(), (Repair{Due: d.bool(), PausedUntilMs: d.u64()}); r == (Repair{}) {
		d.err = errMalformed
	}
	return hostID, r
}

func (s *State) setRepair(c *SetRepair) (bool, *refusal) {
	next := s.d.repairs[c.HostID]
	switch next.Due = c.Due; {
	case c.Due && c.NowMs < next.PausedUntilMs:
		return false, refuse(code.MutationFenced, "the repair of host %d is paused", c.HostID)
	case c.Due:
		next.PausedUntilMs = 0
	}
	return s.d.putRepair(c.HostID, next)
}

func (s *State) pauseRepair(c *PauseRepair) (bool, *refusal) {
	due := s.d.repairs[c.HostID].Due && c.UntilMs == 0
	return s.d.putRepair(c.HostID, Repair{Due: due, PausedUntilMs: c.UntilMs})
}

func (d *data) putRepair(hostID uint64, next Repair) (bool, *refusal) {
	was := d.repairs[hostID]
	switch _, known := d.hosts[hostID]; {
	case !d.reached(LevelLayouts):
		return false, refuse(code.InvalidArgument, "repairs need a catalog of level %d", LevelLayouts)
	case !known:
		return false, unknownHost(hostID)
	case next == Repair{}:
		delete(d.repairs, hostID)
	default:
		d.repairs[hostID] = next
	}
	if next.Due != was.Due {
		d.classifyAll()
	}
	return next != was, nil
}

// Repair returns what the fleet means to do about a host if it is silent.
func (v *View) Repair(hostID uint64) Repair { return v.d.repairs[hostID] }

// copies counts a shard's full replicas that are not lost, nor on a host whose repair is due.
func (d *data) copies(p Placement) (n int) {
	for _, r := range p.Replicas {
		if holdsMessages(r) && !d.repairs[r.HostID].Due {
			n++
		}
	}
	return n
}

// RepairOf plans the moves of at most limit shards with a replica on a host, as if that host's repair were due.
func (v *View) RepairOf(hostID uint64, limit int, h Health) (plan []Planned) {
	pl := v.placer(h)
	for shard, p := range v.d.placements.from(FirstQueueShard) {
		i := slices.IndexFunc(p.Replicas, func(r Replica) bool { return r.HostID == hostID && !r.State.Gone() })
		if _, moves := v.d.moves[shard]; i < 0 || moves || p.Deleted {
			continue
		}
		if plan = append(plan, v.evacuate(pl, p, p.Replicas[i], WhySilent)); len(plan) == limit {
			break
		}
	}
	return plan
}
