package catalog

import (
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// LevelSingle is the catalog's level above LevelLimits. At this level a queue may have one replica while the catalog
// has one seat, and such a queue can get more replicas. Only a fleet that a single host has formed reaches the level.
const LevelSingle = 3

// WhyReplicate is the reason of a move that gives a partition of a single host another replica.
const WhyReplicate = "replicate"

// Replicate gives every queue of one replica a layout of three voters. The fleet then adds the replicas, one move at a
// time (View.Replication). The same again is OK.
type Replicate struct{ Replicas, Witnesses uint32 }

func (*Replicate) tag() uint8 { return tagReplicate }

func (c *Replicate) encode(e *encoder) {
	e.u32(c.Replicas)
	e.u32(c.Witnesses)
}

func (s *State) replicate(c *Replicate) (changed bool, _ *refusal) {
	if refused := s.mayReplicate(c); refused != nil {
		return false, refused
	}
	for _, stored := range s.d.queues.Values() {
		if q := *stored; q.Replicas == 1 {
			q.Replicas, q.Witnesses, changed = c.Replicas, c.Witnesses, true
			s.d.putQueue(q)
		}
	}
	return changed, nil
}

func (s *State) mayReplicate(c *Replicate) *refusal {
	switch {
	case !s.d.reached(LevelSingle):
		return refuse(code.InvalidArgument, "this fleet did not begin as a single server")
	case *c != Replicate{2, 1} && *c != Replicate{3, 0}:
		return refuse(code.InvalidArgument, "replicas: %d with %d witnesses: use 3, or 2 with 1 witness",
			c.Replicas, c.Witnesses)
	}
	return s.mayHave(Layout(*c))
}

// MayReplicate returns the error with which the catalog would refuse the command now.
func (v *View) MayReplicate(c Replicate) error {
	s := State{d: v.d}
	if refused := s.mayReplicate(&c); refused != nil {
		return code.New(refused.code, "%s", refused.detail)
	}
	return nil
}

// Single says whether one host holds the whole catalog. New queues then have one replica.
func (v *View) Single() bool { return v.d.single() }

func (d *data) single() bool {
	p := d.placements.at(ShardID)
	return d.reached(LevelSingle) && len(p.Seats()) == 1
}

// singleHost is the host for a partition of one replica. The host that formed the fleet comes first, so that the queues
// of one replica do not depend on several hosts.
func (pl *placer) singleHost(s vacancy) []candidate {
	hosts := pl.ranked(s, lacksRoom)
	first := pl.d.placements.at(ShardID).Replicas[0].HostID
	if i := slices.IndexFunc(hosts, func(h candidate) bool { return h.ID == first }); i >= 0 {
		return hosts[i : i+1]
	}
	return pl.fullHostsFor(s)
}

// BornSingle says whether a shard began with one replica.
func (p *Placement) BornSingle() bool {
	return len(p.Replicas) == 1 || len(p.Replicas) > 1 && p.Replicas[1].Birth != BirthInitial
}

// Voters counts the shard's voters, lost ones included, and those of them that are full replicas.
func (p *Placement) Voters() (all, full int) {
	for _, r := range p.Replicas {
		if r.State > ReplicaLost || r.Birth != BirthInitial && !r.Member {
			continue
		}
		all++
		if r.Birth != BirthWitness {
			full++
		}
	}
	return all, full
}

// Alone says whether one replica commits the shard's entries by itself.
func (p *Placement) Alone() bool {
	if !p.BornSingle() {
		return false
	}
	all, _ := p.Voters()
	return all == 1
}

// lacks returns the roles of the hosts that a shard needs for a layout, full hosts first.
func (p *Placement) lacks(replicas, witnesses uint32) (roles []HostRole) {
	missing := map[HostRole]int{HostFull: int(replicas), HostWitness: int(witnesses)}
	for _, r := range p.Seats() {
		missing[roleOf(r.Birth)]--
	}
	for _, role := range []HostRole{HostFull, HostWitness} {
		roles = append(roles, slices.Repeat([]HostRole{role}, max(missing[role], 0))...)
	}
	return roles
}

// mayReplicateShard says whether a queue's shard may get the next replica of its layout on a host.
func (d *data) mayReplicateShard(p Placement, hostID uint64) *refusal {
	q, _ := d.queueByID(p.QueueID)
	roles := p.lacks(q.Replicas, q.Witnesses)
	if len(roles) == 0 {
		return refuse(code.MutationFenced, "shard %d has all the replicas of its queue's layout", p.Shard)
	}
	return d.mayTake(d.loads(), p, Replica{Birth: birthOn(roles[0])}, hostID)
}

// nextHost returns the best host for the first of roles that leaves a host for each of the others; 0 if none.
func (pl *placer) nextHost(p Placement, roles []HostRole) uint64 {
	seat := Replica{ID: queue.ReplicaID(len(p.Replicas) + 1), Birth: birthOn(roles[0])}
	for _, h := range pl.ranked(pl.vacancy(p, roles[0], 0), noObstacle) {
		seat.HostID = h.ID
		wider := p
		wider.Replicas = append(slices.Clip(p.Replicas), seat)
		if len(roles) == 1 || pl.nextHost(wider, roles[1:]) != 0 {
			return h.ID
		}
	}
	return 0
}

// mayReachThree says whether live hosts can bring a shard to three voters. Two voters are worse than one, because the
// shard then stops with either host.
func (v *View) mayReachThree(load map[uint64]int, p Placement, alive func(uint64) bool) bool {
	layouts := []Replicate{{2, 1}, {3, 0}}
	if q, ok := v.QueueByID(p.QueueID); ok {
		layouts = []Replicate{{q.Replicas, q.Witnesses}}
	}
	return slices.ContainsFunc(layouts, func(l Replicate) bool {
		roles := p.lacks(l.Replicas, l.Witnesses)
		return len(roles) == 0 || v.d.newPlacer(load, Health{Takes: alive}).nextHost(p, roles) != 0
	})
}

// MayPromote says whether a move's new replica may get its vote: a second voter waits until a third can follow.
func (v *View) MayPromote(m Move, alive func(hostID uint64) bool) bool {
	p := v.d.placements.at(m.Shard)
	return !m.Widens() || !p.Alone() || v.mayReachThree(v.d.loads(), p, alive)
}

// Replication plans the next replica of each shard that has fewer than its queue's layout, as far as no move is under
// way there. Shards of two voters come first. alive says which hosts can take a replica now.
func (v *View) Replication(alive func(hostID uint64) bool) []Planned {
	plan := v.ReshapingOf(v.d.needs[NeedLayout].Keys(), Health{Takes: alive})
	return slices.DeleteFunc(plan, func(m Planned) bool { return m.Why != WhyReplicate })
}

// Unreplicated returns the shards, the catalog included, that began with one replica and have fewer than three voters.
func (v *View) Unreplicated() (shards []uint64) {
	for _, shard := range v.Shards() {
		p := v.d.placements.at(shard)
		if voters, _ := p.Voters(); p.BornSingle() && voters < 3 {
			shards = append(shards, shard)
		}
	}
	return shards
}
