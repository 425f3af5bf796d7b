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

// Health is what a plan must know of the running fleet.
type Health struct {
	// Takes says whether a host can be given a replica now.
	Takes func(hostID uint64) bool
	// Fits, unless nil, says whether a host has the room for a replica of a shard.
	Fits func(shard, hostID uint64) bool
	// Sound, unless nil, says whether a replica's host is up, and nothing is known against the replica.
	Sound func(shard uint64, r Replica) bool
}

func (h Health) fits(shard, hostID uint64) bool { return h.Fits == nil || h.Fits(shard, hostID) }

func (h Health) sound(shard uint64, r Replica) bool { return h.Sound == nil || h.Sound(shard, r) }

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
	load := v.settledLoad()
	var missing, draining []Planned
	copies := map[uint64]int{}
	for _, shard := range shards {
		p := v.d.placements.at(shard)
		r, why := v.d.leaver(p)
		switch _, moves := v.d.moves[shard]; {
		case moves || shard == ShardID || p.Deleted || why == "":
		case why == "draining":
			draining = append(draining, v.evacuate(load, p, r, why, h))
		default:
			missing, copies[shard] = append(missing, v.evacuate(load, p, r, why, h)), v.d.copies(p)
		}
	}
	slices.SortStableFunc(missing, func(a, b Planned) int { return copies[a.Shard] - copies[b.Shard] })
	return append(missing, draining...)
}

// evacuate plans the move of a replica that must leave its host. A replica that the layout does not need any more gets
// no successor of its role, if the shard can change its layout now.
func (v *View) evacuate(load map[uint64]int, p Placement, r Replica, why string, h Health) Planned {
	m := Planned{Shard: p.Shard, From: r.ID, FromHost: r.HostID, Why: why}
	q, _ := v.QueueByID(p.QueueID)
	role := roleOf(r.Birth)
	var unshed string
	if p.shape(Move{}).of(role) > q.Layout().of(role) {
		if v.shed(load, p, &m, q.Layout(), h); m.Possible() {
			return m
		}
		if unshed = m.Reason; why == "draining" {
			return m // No copy is missing, so nothing is copied that would have to leave again.
		}
	}
	if v.choose(load, p, &m, role, h); m.ToHost != 0 {
		return m
	}
	if m.Reason = cmp.Or(unshed, m.Reason); v.mayRebuild(p, r, h.Takes) {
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

// choose names the best host of a role for a planned move, or why there is none, and counts it into load.
func (v *View) choose(load map[uint64]int, p Placement, m *Planned, role HostRole, health Health) {
	from, cramped := Replica{ID: m.From, Birth: birthOn(role)}, uint64(0)
	best, seen := uint64(0), 0
	for _, h := range v.Hosts() {
		if h.Role != role || h.ID == m.FromHost {
			continue
		}
		seen++
		switch refused := v.d.mayTake(load, p, from, h.ID); {
		case slices.ContainsFunc(p.Seats(), func(r Replica) bool { return r.HostID == h.ID }):
			m.Reason = fmt.Sprintf("host %d holds a replica of the shard: let another %v host join", h.ID, role)
		case refused != nil:
			m.Reason = refused.detail
		case !health.fits(p.Shard, h.ID):
			cramped = h.ID
		case !health.Takes(h.ID):
			m.Reason = fmt.Sprintf("host %d is not heard of", h.ID)
		case best == 0 || load[h.ID] < load[best]:
			best = h.ID
		}
	}
	switch {
	case best != 0:
		m.ToHost, m.Reason = best, ""
		load[best]++
		load[m.FromHost]--
	case cramped != 0:
		m.Reason = fmt.Sprintf("host %d has no room for twice the partition's size: add space, or a host", cramped)
	case seen != 1:
		m.Reason = fmt.Sprintf("none of %d other %v hosts can take it: each is drained, not heard of, or holds or shares a failure domain with a replica of the shard: let another %v host join", seen, role, role)
	}
}

// Rebalance plans moves that even the load out among the hosts of each role, which are active and alive: from the one with the most to the
// one with the least, until they differ by at most one or no replica can move.
func (v *View) Rebalance(alive func(hostID uint64) bool) []Planned {
	load := v.settledLoad()
	moved := make(map[uint64]bool)
	for shard := range v.d.moves {
		moved[shard] = true
	}
	var out []Planned
	searched := make(map[[2]uint64]uint64)
	for _, role := range []HostRole{HostFull, HostWitness} {
		for {
			m, ok := v.evener(load, role, moved, searched, alive)
			if !ok {
				break
			}
			moved[m.Shard] = true
			load[m.FromHost]--
			load[m.ToHost]++
			out = append(out, m)
		}
	}
	return out
}

// evener finds one move from a host with more to one with at least two fewer.
func (v *View) evener(
	load map[uint64]int, role HostRole, moved map[uint64]bool, searched map[[2]uint64]uint64, alive func(uint64) bool,
) (Planned, bool) {
	var hosts []uint64
	for _, h := range v.Hosts() {
		if h.Role == role && v.d.hostStates[h.ID] == HostActive && alive(h.ID) {
			hosts = append(hosts, h.ID)
		}
	}
	slices.SortStableFunc(hosts, func(a, b uint64) int { return cmp.Compare(load[a], load[b]) })
	for _, from := range slices.Backward(hosts) {
		for _, to := range hosts {
			if load[from]-load[to] < 2 {
				break
			}
			if m, ok := v.movable(load, from, to, moved, searched); ok {
				return m, true
			}
		}
	}
	return Planned{}, false
}

// movable finds a replica that can move from a host to another one. The catalog itself is not moved for balance.
// searched has the shard at which the last search between two hosts has ended.
func (v *View) movable(
	load map[uint64]int, from, to uint64, moved map[uint64]bool, searched map[[2]uint64]uint64,
) (Planned, bool) {
	for shard, p := range v.d.placements.from(searched[[2]uint64{from, to}]) {
		searched[[2]uint64{from, to}] = shard
		r, ok := p.OnHost(from)
		if !ok || p.Deleted || shard == ShardID || moved[shard] || r.State != ReplicaStarted || !r.Votes() || v.incomplete(p) {
			continue
		}
		if voters, _ := p.Voters(); voters < 3 {
			continue // The shards of a single host stay together until they are replicated.
		}
		if v.d.mayTake(load, p, r, to) == nil {
			return Planned{Shard: shard, From: r.ID, FromHost: from, ToHost: to, Why: "balance"}, true
		}
	}
	return Planned{}, false
}

// incomplete says whether a replica of a shard is lost or has not started: such a shard is not moved for balance.
func (v *View) incomplete(p Placement) bool {
	return slices.ContainsFunc(p.Replicas, func(r Replica) bool {
		return r.State == ReplicaLost || r.State == ReplicaPlanned || r.State == ReplicaStarted && !r.Votes()
	})
}
