package catalog

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Health is what a plan must know of the running fleet.
type Health struct {
	// Takes says whether a host can be given a replica now.
	Takes func(hostID uint64) bool
	// Fits, unless nil, says whether a host has the room for a replica of a shard.
	Fits func(shard, hostID uint64) bool
	// Sound, unless nil, says whether a replica's host is up, and nothing is known against the replica.
	Sound func(shard uint64, r Replica) bool
	// Headroom, unless nil, returns how many more bytes a full host can use before it is filling up. The number is
	// negative for a host that is filling up.
	Headroom func(hostID uint64) int64
	// Size, unless nil, estimates the bytes of a full replica of a shard.
	Size func(shard uint64) uint64
}

func (h Health) fits(shard, hostID uint64) bool { return h.Fits == nil || h.Fits(shard, hostID) }

func (h Health) sound(shard uint64, r Replica) bool { return h.Sound == nil || h.Sound(shard, r) }

func (h Health) headroom(hostID uint64) int64 {
	if h.Headroom == nil {
		return math.MaxInt64
	}
	return h.Headroom(hostID)
}

func (h Health) size(shard uint64, role HostRole) int64 {
	if h.Size == nil || role != HostFull {
		return 0
	}
	return int64(min(h.Size(shard), 1<<50))
}

// anyHost is the Health of a fleet whose hosts are all up and have room.
var anyHost = Health{Takes: func(uint64) bool { return true }}

// obstacle is what speaks against a host as the place of a replica. A greater obstacle is worse.
type obstacle uint8

const (
	noObstacle obstacle = iota
	// A move needs a host without these two. A new partition takes such a host if there is no other. A host that is
	// down is the better choice, because one full disk makes a partition refuse all publishes.
	isDown
	lacksRoom
	// The catalog refuses a host with one of these.
	hasTooMany
	sharesDomain
	hasReplica
	isNotActive
	hasOtherRole
)

// vacancy is a replica that needs a host.
type vacancy struct {
	Placement
	role HostRole
	// leaves is the replica whose place the new one takes; 0 if there is none.
	leaves queue.ReplicaID
	// fullReplicas is that of the queue's layout.
	fullReplicas uint32
	// urgent says that a copy is missing. Such replicas go to as many hosts as possible, which then copy side by side.
	urgent bool
}

// rating is how well a host suits a vacancy. Of two ratings the lesser is the better.
type rating struct {
	obstacle obstacle
	// wrongKind says that the host is a standby and the partition needs none, or the reverse.
	wrongKind bool
	// fillsUp says that the host has too little headroom for the replica.
	fillsUp bool
	// copying is the bytes that are on their way to the host, if the vacancy is urgent.
	copying int64
	load    int
	tie     uint64
}

func (a rating) compare(b rating) int {
	return cmp.Or(cmp.Compare(a.obstacle, b.obstacle), compareBools(a.wrongKind, b.wrongKind),
		compareBools(a.fillsUp, b.fillsUp), cmp.Compare(a.copying, b.copying), cmp.Compare(a.load, b.load),
		cmp.Compare(a.tie, b.tie))
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

const (
	// scatterHosts is the number of full hosts from which ties are broken by a hash instead of the host's id. By id,
	// the same few hosts would share all their partitions, and only they could be the sources of a repair.
	scatterHosts = 6
	// spreadBytes is the size from which the time to copy a missing replica counts for more than an even load.
	spreadBytes = 4 << 20
)

// placer holds the one rule that says whether a host may get a replica, and which host is the best. New queues, new
// partitions, restores, layout changes, drains, repairs and rebalancing all use it. A placer makes one plan, and counts
// each replica that it places, so that the next choice sees it.
//
// The commands that create partitions use a placer too, so a change of the rule needs a level of the catalog.
type placer struct {
	d      *data
	health Health
	hosts  []Host // by id
	// load counts the replicas, and coming the bytes that are yet to be copied, by host.
	load    map[uint64]int
	coming  map[uint64]int64
	scatter bool
}

func (d *data) newPlacer(load map[uint64]int, h Health) *placer {
	v := View{d: *d}
	return &placer{
		d: d, health: h, hosts: v.Hosts(), load: load, coming: map[uint64]int64{},
		scatter: d.reached(LevelMessageMoves) && v.fullHosts() >= scatterHosts,
	}
}

// placer returns a placer that takes the moves under way as done.
func (v *View) placer(h Health) *placer {
	pl := v.d.newPlacer(v.settledLoad(), h)
	for shard, m := range v.d.moves {
		p := v.d.placements.at(shard)
		if to, ok := p.Replica(m.To); ok && !m.Undo && m.Step <= MoveCatchUp {
			pl.coming[to.HostID] += h.size(shard, roleOf(to.Birth))
		}
	}
	return pl
}

// vacancy describes a further replica of an existing partition, or one in place of another.
func (pl *placer) vacancy(p Placement, role HostRole, leaves queue.ReplicaID) vacancy {
	q, _ := pl.d.queueByID(p.QueueID)
	return vacancy{Placement: p, role: role, leaves: leaves, fullReplicas: q.Replicas}
}

// rate applies the rule to one host.
func (pl *placer) rate(s vacancy, h Host) rating {
	r := rating{load: pl.load[h.ID], tie: h.ID}
	if r.obstacle, _ = pl.d.obstacle(pl.load, s, h); r.obstacle != noObstacle {
		return r
	}
	switch {
	case !pl.health.fits(s.Shard, h.ID):
		r.obstacle = lacksRoom
	case !pl.health.Takes(h.ID):
		r.obstacle = isDown
	}
	if s.role != HostFull {
		return r
	}
	// A state may arrive as a file before it is installed, so it counts twice.
	size := pl.health.size(s.Shard, s.role)
	r.fillsUp = pl.health.headroom(h.ID) < 2*(pl.coming[h.ID]+size)
	r.wrongKind = pl.d.standby(h.ID) != pl.needsStandby(s)
	if s.urgent && size > spreadBytes {
		r.copying = pl.coming[h.ID]
	}
	if pl.scatter {
		r.tie = mix(s.Shard, h.ID)
	}
	return r
}

// obstacle returns what the catalog alone knows against a host. With sharesDomain it also returns the other host.
func (d *data) obstacle(load map[uint64]int, s vacancy, h Host) (_ obstacle, otherHost uint64) {
	switch {
	case h.Role != s.role:
		return hasOtherRole, 0
	case d.hostStates[h.ID] != HostActive:
		return isNotActive, 0
	}
	for _, r := range s.Replicas {
		switch {
		case r.State == ReplicaRemoved:
		case r.HostID == h.ID:
			return hasReplica, 0
		case r.State == ReplicaRetired || r.ID == s.leaves || h.Domain == "":
		case d.hosts[r.HostID].Domain == h.Domain:
			return sharesDomain, r.HostID
		}
	}
	if load[h.ID] >= d.maxLoad() {
		return hasTooMany, 0
	}
	return noObstacle, 0
}

// needsStandby says whether a vacancy should go to a standby. A partition gets one replica on a standby, if two other
// full replicas can confirm its publishes without that one.
func (pl *placer) needsStandby(s vacancy) bool {
	return len(pl.d.standbys) > 0 && s.fullReplicas >= 3 && !slices.ContainsFunc(s.Replicas, func(r Replica) bool {
		return r.ID != s.leaves && !r.State.Gone() && pl.d.standby(r.HostID)
	})
}

// mix is the finalizer of SplitMix64.
func mix(shard, hostID uint64) uint64 {
	x := shard*0x9e3779b97f4a7c15 + hostID
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// candidate is a host that the catalog would accept for a vacancy.
type candidate struct {
	Host
	rating
}

func (a candidate) compare(b candidate) int { return a.rating.compare(b.rating) }

// candidates returns the hosts whose obstacle is at most worst, by id.
func (pl *placer) candidates(s vacancy, worst obstacle) iter.Seq[candidate] {
	return func(yield func(candidate) bool) {
		for _, h := range pl.hosts {
			if r := pl.rate(s, h); r.obstacle <= worst && !yield(candidate{h, r}) {
				return
			}
		}
	}
}

// ranked is candidates, the best first.
func (pl *placer) ranked(s vacancy, worst obstacle) []candidate {
	return slices.SortedFunc(pl.candidates(s, worst), candidate.compare)
}

// best is the first of ranked.
func (pl *placer) best(s vacancy, worst obstacle) (best candidate, found bool) {
	for c := range pl.candidates(s, worst) {
		if !found || c.compare(best) < 0 {
			best, found = c, true
		}
	}
	return best, found
}

// count adds a planned move to the loads. Either host may be 0.
func (pl *placer) count(s vacancy, from, to uint64) {
	pl.load[from]--
	pl.load[to]++
	pl.coming[to] += pl.health.size(s.Shard, s.role)
}

// choose gives a planned move the best host, or the reason why there is none.
func (pl *placer) choose(s vacancy, m *Planned) {
	if best, found := pl.best(s, noObstacle); found {
		m.ToHost, m.Reason = best.ID, ""
		pl.count(s, m.FromHost, m.ToHost)
		return
	}
	m.Reason = pl.whyNoHost(s, m.FromHost)
}

func (pl *placer) whyNoHost(s vacancy, fromHost uint64) string {
	others := slices.DeleteFunc(slices.Clone(pl.hosts),
		func(h Host) bool { return h.Role != s.role || h.ID == fromHost })
	for _, h := range slices.Backward(others) {
		if pl.rate(s, h).obstacle == lacksRoom {
			return fmt.Sprintf("host %d has no room for twice the partition's size: add space, or a host", h.ID)
		}
	}
	if len(others) != 1 {
		return fmt.Sprintf("none of %d other %v hosts can take it: each is drained, not heard of, or holds or shares "+
			"a failure domain with a replica of the shard: let another %v host join", len(others), s.role, s.role)
	}
	only := others[0].ID
	if slices.ContainsFunc(s.Seats(), func(r Replica) bool { return r.HostID == only }) {
		return fmt.Sprintf("host %d holds a replica of the shard: let another %v host join", only, s.role)
	}
	leaver := Replica{ID: s.leaves, Birth: birthOn(s.role)}
	if refused := pl.d.mayTake(pl.load, s.Placement, leaver, only); refused != nil {
		return refused.detail
	}
	return fmt.Sprintf("host %d is not heard of", only)
}

// mayTake refuses a host that the catalog does not accept in place of a replica. load is what each host has.
func (d *data) mayTake(load map[uint64]int, p Placement, from Replica, hostID uint64) *refusal {
	h, ok := d.hosts[hostID]
	if !ok {
		return unknownHost(hostID)
	}
	place := vacancy{Placement: p, role: roleOf(from.Birth), leaves: from.ID}
	switch found, other := d.obstacle(load, place, h); found {
	case hasOtherRole:
		return refuse(code.InvalidArgument,
			"host %d is a %v host, which cannot take the place of replica %d of shard %d",
			hostID, h.Role, from.ID, p.Shard)
	case isNotActive:
		return refuse(code.NoPlacement, "host %d is %v", hostID, d.hostStates[hostID])
	case hasReplica:
		return refuse(code.NoPlacement, "host %d has, or had, a replica of shard %d whose data are not removed yet",
			hostID, p.Shard)
	case sharesDomain:
		return refuse(code.NoPlacement,
			"host %d is in one failure domain with host %d, which has a replica of shard %d",
			hostID, other, p.Shard)
	case hasTooMany:
		return refuse(code.NoPlacement, "host %d has %d replicas", hostID, d.maxLoad())
	}
	return nil
}
