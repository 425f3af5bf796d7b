package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tierq/tierq/queue"
)

// Planned is a move that is worth making, or with a Reason one that cannot be made now.
type Planned struct {
	Shard    uint64
	From     queue.ReplicaID
	FromHost uint64
	ToHost   uint64 // 0: nowhere
	Why      string // "lost", "damaged", "draining", "balance", WhySilent, WhyLayout, WhyReplicate; "voters"
	Reason   string // why there is no host for it
	Rebuild  bool   // ToHost is FromHost
	Narrows  bool   // the replica leaves, and none comes
}

// Possible says whether the move can be made now.
func (p Planned) Possible() bool { return p.ToHost != 0 || p.Narrows }

// Command returns the catalog command that begins the move.
func (p Planned) Command() Command {
	if p.Rebuild || p.Narrows || p.From == 0 {
		return &Reseat{Shard: p.Shard, From: p.From, ToHost: p.ToHost}
	}
	return &StartMove{Shard: p.Shard, From: p.From, ToHost: p.ToHost}
}

// HostState returns what the fleet means to do with a host.
func (v *View) HostState(id uint64) HostState { return v.d.hostStates[id] }

// RemovedHost says whether a host was removed from the fleet.
func (v *View) RemovedHost(id uint64) bool { return v.d.removed[id] }

// Move returns the move of a shard that is under way.
func (v *View) Move(shard uint64) (Move, bool) {
	m, ok := v.d.moves[shard]
	return m, ok
}

// Moves returns those that are under way, by shard.
func (v *View) Moves() []Move {
	return slices.SortedFunc(maps.Values(v.d.moves), func(a, b Move) int { return cmp.Compare(a.Shard, b.Shard) })
}

// Load returns how many replicas each host has, of shards that are not deleted.
func (v *View) Load() map[uint64]int { return v.d.loads() }

// settledLoad is Load as it will be when the moves that are under way have ended.
func (v *View) settledLoad() map[uint64]int {
	load := v.d.loads()
	for shard, m := range v.d.moves {
		gone := m.From
		if m.Undo {
			gone = m.To
		}
		p := v.d.placements.at(shard)
		if r, ok := p.Replica(gone); ok && !p.Rebuilds(m) {
			load[r.HostID]--
		}
	}
	return load
}

// Left returns how many replicas keep a host in the fleet; RemoveHost is refused while there are some.
func (v *View) Left(hostID uint64) int {
	s := State{d: v.d}
	return s.left(hostID, v.d.hostStates[hostID] == HostLost)
}

// Leaves says whether a replica is on its way out of its shard: it gets no homes and no leadership.
func (v *View) Leaves(shard uint64, id queue.ReplicaID) bool {
	m, ok := v.d.moves[shard]
	return ok && (m.From == id && !m.Undo && m.Step >= MoveLeave || m.To == id && m.Undo)
}

// Evacuation plans the moves of queues' replicas that are lost, or on hosts that are drained or lost, as far as they are not under way: the
// lost ones first. alive says which hosts can take something now. Each plan sees the load of those before it. A lost replica that no
// other host can take is rebuilt on its own, if that is alive and the others can go on meanwhile. The catalog has CatalogStep.
func (v *View) Evacuation(alive func(hostID uint64) bool) []Planned {
	shards := slices.Concat(v.d.needs[NeedLost].Keys(), v.d.needs[NeedDraining].Keys())
	return v.EvacuationOf(slices.Sorted(slices.Values(shards)), Health{Takes: alive})
}

// Need is a reason for which a queue's shard needs a move.
type Need int

// The needs, the most urgent first. A shard has at most one of those before NeedLayout.
const (
	NeedLost     Need = iota // a replica is lost
	NeedCopy                 // a replica is on a host whose repair is due, and one copy is left
	NeedRepair               // the same, but more copies are left
	NeedDraining             // a replica is on a host that is drained
	NeedLayout               // the shard does not have its queue's layout yet
	Needs                    // the number of needs
)

func (v *View) needing(n Need) *shardSet { return &v.d.needs[n] }

// Needs says whether a shard has a need.
func (v *View) Needs(shard uint64, n Need) bool { return v.needing(n).has(shard) }

// CountNeeding counts the shards that have a need.
func (v *View) CountNeeding(n Need) int { return v.needing(n).Len() }

// Needing returns at most limit shards that have a need, ascending from a shard.
func (v *View) Needing(n Need, from uint64, limit int) (shards []uint64) {
	for shard := range v.needing(n).from(from) {
		if len(shards) == limit {
			break
		}
		shards = append(shards, shard)
	}
	return shards
}

// EvacuationOf is Evacuation for some of the shards, and also plans the repairs that are due. Of the shards that miss a
// replica, those with the fewest copies come first. Otherwise the shards keep their order.
func (v *View) EvacuationOf(shards []uint64, h Health) []Planned {
	pl := v.placer(h)
	var missing, draining []Planned
	copies := map[uint64]int{}
	for _, shard := range shards {
		p := v.d.placements.at(shard)
		_, why := v.d.leaver(p)
		switch _, moves := v.d.moves[shard]; {
		case moves || shard == ShardID || p.Deleted || why == "":
		case why == "draining":
			draining = append(draining, v.evacuateAny(pl, p))
		default:
			missing, copies[shard] = append(missing, v.evacuateAny(pl, p)), v.d.copies(p)
		}
	}
	slices.SortStableFunc(missing, func(a, b Planned) int { return copies[a.Shard] - copies[b.Shard] })
	return append(missing, draining...)
}

// evacuateAny plans the move of the most urgent replica of a shard that must leave its host and has somewhere to go. If
// none has, the plan says why the most urgent one cannot go. So a lost witness without a spare does not keep a full
// replica from its repair.
func (v *View) evacuateAny(pl *placer, p Placement) (first Planned) {
	leavers := slices.DeleteFunc(p.Seats(), func(r Replica) bool { return v.d.whyLeave(r) == "" })
	slices.SortStableFunc(leavers,
		func(a, b Replica) int { return urgency(v.d.whyLeave(a)) - urgency(v.d.whyLeave(b)) })
	for i, r := range leavers {
		m := v.evacuate(pl, p, r, v.d.whyLeave(r))
		if m.Possible() {
			return m
		}
		if i == 0 {
			first = m
		}
	}
	return first
}

// evacuate plans the move of a replica that must leave its host. A replica that the layout does not need any more gets
// no successor of its role, if the shard can change its layout now.
func (v *View) evacuate(pl *placer, p Placement, r Replica, why string) Planned {
	m := Planned{Shard: p.Shard, From: r.ID, FromHost: r.HostID, Why: why}
	q, _ := v.QueueByID(p.QueueID)
	role := roleOf(r.Birth)
	var unshed string
	if p.shape(Move{}).of(role) > q.Layout().of(role) {
		if pl.shed(p, &m, q.Layout()); m.Possible() {
			return m
		}
		if unshed = m.Reason; why == "draining" {
			return m // No copy is missing, so nothing is copied that would have to leave again.
		}
	}
	s := pl.vacancy(p, role, r.ID)
	s.urgent = why != "draining"
	if pl.choose(s, &m); m.ToHost != 0 {
		return m
	}
	if m.Reason = cmp.Or(unshed, m.Reason); v.mayRebuild(p, r, pl.health.Takes) {
		m.ToHost, m.Reason, m.Rebuild = r.HostID, "", true
	}
	return m
}

// PlanRebuild plans to make a replica anew on its own host; false if that must not be, or a move of the shard is under way. A Reason says
// why it cannot be now.
func (v *View) PlanRebuild(shard uint64, id queue.ReplicaID, why string, alive func(hostID uint64) bool) (Planned, bool) {
	p := v.d.placements.at(shard)
	r, ok := p.Replica(id)
	if _, moves := v.d.moves[shard]; !ok || moves || p.Deleted || r.State != ReplicaStarted || v.d.hostStates[r.HostID] != HostActive {
		return Planned{}, false
	}
	m := Planned{Shard: shard, From: id, FromHost: r.HostID, ToHost: r.HostID, Why: why, Rebuild: true}
	if refused := p.without(r); refused != nil {
		m.ToHost, m.Reason = 0, refused.detail
	} else if !alive(r.HostID) {
		m.ToHost, m.Reason = 0, fmt.Sprintf("host %d is not heard of, or its disk is nearly full", r.HostID)
	}
	return m, true
}

func (d *data) whyLeave(r Replica) string {
	switch {
	case r.State == ReplicaRetired || r.State == ReplicaRemoved:
		return ""
	case r.State == ReplicaLost:
		return "lost"
	case d.repairs[r.HostID].Due:
		return WhySilent
	case d.hostStates[r.HostID] == HostDraining:
		return "draining"
	}
	return ""
}

// urgency orders the results of whyLeave; the least is the most urgent.
func urgency(why string) int { return slices.Index([]string{"lost", WhySilent, "draining", ""}, why) }

// leaver returns the replica of a shard that must leave its host most urgently, and why; "" if none must.
func (d *data) leaver(p Placement) (first Replica, why string) {
	for _, r := range p.Replicas {
		if w := d.whyLeave(r); w != "" && urgency(w) < urgency(why) {
			first, why = r, w
		}
	}
	return first, why
}
