package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tierq/tierq/queue"
)

// WhyLayout is the reason of a move that takes a partition towards its queue's layout.
const WhyLayout = "layout"

// ReshapingOf plans the next move of shards that lack their queue's layout, as far as no move is under way there.
// Shards with an even number of voters come first, because they need a larger quorum and survive no more.
//
//	2 + 1 ◄─ exchange ─► 3 ◄─ one voter at a time ─► 4 ◄─► 5
func (v *View) ReshapingOf(shards []uint64, h Health) (plan []Planned) {
	pl := v.placer(h)
	seats := map[uint64]int{}
	for _, shard := range shards {
		p := v.d.placements.at(shard)
		q, ok := v.QueueOfShard(shard)
		// A lost replica is replaced first; EvacuationOf drops one that the layout does not need.
		if _, moves := v.d.moves[shard]; ok && !moves && p.shape(Move{}) != q.Layout() && !v.Needs(shard, NeedLost) {
			plan, seats[shard] = append(plan, pl.reshape(p, q.Layout())), p.shape(Move{}).voters()
		}
	}
	slices.SortStableFunc(plan, func(a, b Planned) int { return cmp.Compare(seats[a.Shard]%2, seats[b.Shard]%2) })
	return plan
}

// reshape plans a shard's next move towards a layout that it lacks, and counts the move.
func (pl *placer) reshape(p Placement, want Layout) (blocked Planned) {
	spare := pl.spare(p, want)
	if len(spare) == 0 {
		return pl.widen(p, want)
	}
	for i, from := range spare {
		m := Planned{Shard: p.Shard, From: from.ID, FromHost: from.HostID, Why: WhyLayout}
		if pl.shed(p, &m, want); m.Possible() {
			return m
		}
		if i == 0 {
			blocked = m
		}
	}
	return blocked
}

// spare returns the replicas of which a layout needs one less, in the order in which they would be missed least. If
// some must leave their hosts anyway, the result has only those.
func (pl *placer) spare(p Placement, want Layout) []Replica {
	has := p.shape(Move{})
	spare := slices.DeleteFunc(p.Seats(), func(r Replica) bool {
		return has.of(roleOf(r.Birth)) <= want.of(roleOf(r.Birth))
	})
	stays := func(r Replica) bool { return pl.d.whyLeave(r) == "" }
	if leaving := slices.DeleteFunc(slices.Clone(spare), stays); len(leaving) > 0 {
		spare = leaving
	}
	worth := func(r Replica) int {
		switch {
		case !pl.health.sound(p.Shard, r):
			return 0
		case pl.d.standby(r.HostID) && want.Replicas < 3: // Each publish would wait for it.
			return 1
		case pl.health.headroom(r.HostID) < 0:
			return 2
		case !pl.d.standby(r.HostID):
			return 3
		}
		return 4
	}
	slices.SortFunc(spare, func(a, b Replica) int {
		return cmp.Or(worth(a)-worth(b), pl.load[b.HostID]-pl.load[a.HostID], cmp.Compare(b.HostID, a.HostID))
	})
	return spare
}

// shed completes a move whose old replica the layout does not need: that replica leaves, or gives its seat to the other
// role.
func (pl *placer) shed(p Placement, m *Planned, want Layout) {
	if r, lacks := p.Wanting(m.From, want, func(r Replica) bool { return pl.health.sound(p.Shard, r) }); lacks {
		m.Reason = fmt.Sprintf("the replica on host %d must stay and is not sound: its host is silent, or the "+
			"replica is lost or quarantined", r.HostID)
	} else if p.shape(Move{}).voters() > want.voters() {
		m.Narrows = true
		pl.load[m.FromHost]--
	} else {
		pl.choose(pl.vacancy(p, p.lacks(want.Replicas, want.Witnesses)[0], m.From), m)
	}
}

// Wanting says whether a shard would have fewer good copies or witnesses than a layout has, once a full replica has
// left it. It returns a replica that is not good. A shard on its way to more replicas needs only those that it has. A
// witness and a lost replica take no copy with them.
func (p *Placement) Wanting(leaves queue.ReplicaID, want Layout, good func(Replica) bool) (_ Replica, lacks bool) {
	if from, _ := p.Replica(leaves); from.Birth == BirthWitness || from.State == ReplicaLost {
		return Replica{}, false
	}
	for _, role := range []HostRole{HostFull, HostWitness} {
		var bad Replica
		var stay uint32
		for _, r := range p.Seats() {
			switch {
			case r.ID == leaves || roleOf(r.Birth) != role:
			case r.State != ReplicaLost && good(r):
				stay++
			default:
				bad = r
			}
		}
		if bad.ID != 0 && stay < want.of(role) {
			return bad, true
		}
	}
	return Replica{}, false
}

// widen plans a further replica.
func (pl *placer) widen(p Placement, want Layout) Planned {
	m := Planned{Shard: p.Shard, Why: p.WhyWider(Move{})}
	roles := p.lacks(want.Replicas, want.Witnesses)
	if m.ToHost = pl.nextHost(p, roles); m.ToHost == 0 {
		m.Reason = "a host that the layout needs is silent, drained, short of space, " +
			"or in the failure domain of another replica"
	}
	pl.count(pl.vacancy(p, roles[0], 0), 0, m.ToHost)
	return m
}

// WhyWider is the reason for which a queue's shard gets a further replica, by a move that may be zero.
func (p *Placement) WhyWider(m Move) string {
	if p.shape(m).voters() < 3 {
		return WhyReplicate
	}
	return WhyLayout
}

// Forecast tells each replica that would come to a host, or leave one, if some shards got other layouts. It takes all
// active hosts to be up and to have room. It returns why a shard could not get its layout; "" if all could.
func (v *View) Forecast(shards []uint64, want func(Queue) Layout, tell func(shard, hostID uint64, comes bool)) string {
	pl, blocked := v.placer(anyHost), ""
	for _, shard := range shards {
		p := v.d.placements.at(shard)
		q, _ := v.QueueOfShard(shard)
		if m, ok := v.d.moves[shard]; ok { // The move may be taken back, and has not cost its bytes yet.
			p = p.before(m)
		}
		for layout := want(q); p.shape(Move{}) != layout; {
			m := pl.reshape(p, layout)
			if !m.Possible() {
				blocked = cmp.Or(blocked, m.Reason)
				break
			}
			if m.From != 0 {
				p = p.withState(m.From, ReplicaRemoved)
				tell(shard, m.FromHost, false)
			}
			if m.ToHost != 0 {
				p.Replicas = append(slices.Clip(p.Replicas), Replica{
					ID: queue.ReplicaID(len(p.Replicas) + 1), HostID: m.ToHost,
					Birth: birthOn(v.d.hosts[m.ToHost].Role),
				})
				tell(shard, m.ToHost, true)
			}
		}
	}
	return blocked
}

// before returns a placement as it was when a move began.
func (p Placement) before(m Move) Placement {
	if _, seated := p.Replica(m.To); seated && !m.Narrows() {
		p = p.withState(m.To, ReplicaRemoved)
	}
	if from, ok := p.Replica(m.From); ok && from.State > ReplicaLost {
		p = p.withState(m.From, ReplicaStarted)
	}
	return p
}
