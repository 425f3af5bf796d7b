package catalog

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// LevelLayouts is the level from which a queue's layout can change, and the replicas of a silent host can be repaired.
const LevelLayouts = LevelForget

// Layout is how many full replicas and witnesses each partition of a queue is to have.
type Layout struct{ Replicas, Witnesses uint32 }

// Layout returns the layout that the queue is to have. Its partitions may still be on their way there.
func (q *Queue) Layout() Layout { return Layout{q.Replicas, q.Witnesses} }

// String returns "3", or "2 + 1".
func (l Layout) String() string {
	if l.Witnesses == 0 {
		return fmt.Sprint(l.Replicas)
	}
	return fmt.Sprintf("%d + %d", l.Replicas, l.Witnesses)
}

// Replicated says whether l is a layout of a fleet: 2 + 1, 3 or 5.
func (l Layout) Replicated() bool { return l == Layout{2, 1} || l == Layout{3, 0} || l == Layout{5, 0} }

func (l Layout) voters() int { return int(l.Replicas + l.Witnesses) }

func (l Layout) of(role HostRole) uint32 {
	if role == HostWitness {
		return l.Witnesses
	}
	return l.Replicas
}

func (l Layout) with(b Birth) Layout {
	if b == BirthWitness {
		l.Witnesses++
	} else {
		l.Replicas++
	}
	return l
}

// SetLayout gives a queue another layout. QueueID 0 means all queues, and those that are created later without a layout
// of their own. The fleet then moves the replicas (View.ReshapingOf). The same again is OK. The command needs
// LevelLayouts.
type SetLayout struct {
	QueueID uint64
	Layout  Layout
}

// CancelLayout gives a queue its former layout again, unless all its partitions have the new one. QueueID 0 means all
// such queues; if there is one, new queues get their former layout too. The command needs LevelLayouts.
type CancelLayout struct{ QueueID uint64 }

func (*SetLayout) tag() uint8    { return tagSetLayout }
func (*CancelLayout) tag() uint8 { return tagCancelLayout }

func (c *SetLayout) encode(e *encoder) {
	e.u64(c.QueueID)
	e.layout(c.Layout)
}

func (c *CancelLayout) encode(e *encoder) { e.u64(c.QueueID) }

func (e *encoder) layout(l Layout) {
	e.u32(l.Replicas)
	e.u32(l.Witnesses)
}

func (d *decoder) layout() Layout { return Layout{Replicas: d.u32(), Witnesses: d.u32()} }

// relayout is what a cancel returns to. The record of queue 0 is that of new queues; its Former may be zero.
type relayout struct {
	QueueID uint64
	Former  Layout
}

const relayoutBytes = 8 + 4 + 4

func (e *encoder) relayout(r relayout) {
	e.u64(r.QueueID)
	e.layout(r.Former)
}

func (d *decoder) relayouts(out *data) {
	unlistEach(d, relayoutBytes, func() uint64 {
		r := relayout{QueueID: d.u64(), Former: d.layout()}
		if !r.Former.Replicated() && r != (relayout{}) || r.QueueID != 0 && !out.queues.has(r.QueueID) {
			d.err = errMalformed
		}
		out.relayouts.Set(r.QueueID, r)
		return r.QueueID
	})
}

// encodedNewLayout is the section of the layout of new queues; nil if none was set.
func (d *data) encodedNewLayout() []byte {
	if d.newLayout == (Layout{}) {
		return nil
	}
	e := &encoder{}
	e.layout(d.newLayout)
	return e.b
}

// chosen returns the queues that a command about layouts names.
func (d *data) chosen(queueID uint64) ([]*Queue, *refusal) {
	switch q := d.queues.at(queueID); {
	case !d.reached(LevelLayouts):
		return nil, refuse(code.InvalidArgument, "a change of layout needs a catalog of level %d", LevelLayouts)
	case queueID == 0:
		return d.queues.Values(), nil
	case q == nil:
		return nil, refuse(code.UnknownQueue, "queue %d does not exist", queueID)
	default:
		return []*Queue{q}, nil
	}
}

func (s *State) setLayout(c *SetLayout) (bool, *refusal) {
	queues, refused := s.d.chosen(c.QueueID)
	queues = slices.DeleteFunc(queues, func(q *Queue) bool { return q.Layout() == c.Layout })
	setsNew := c.QueueID == 0 && s.d.newLayout != c.Layout
	if refused != nil || len(queues) == 0 && !setsNew {
		return false, refused
	}
	if refused := s.mayHave(c.Layout); refused != nil {
		return false, refused
	}
	for _, q := range queues {
		if !s.d.relayouts.has(q.ID) && q.Layout().Replicated() {
			s.d.relayouts.Set(q.ID, relayout{q.ID, q.Layout()})
		}
		s.d.want(*q, c.Layout)
	}
	if setsNew {
		if !s.d.relayouts.has(0) {
			s.d.relayouts.Set(0, relayout{Former: s.d.newLayout})
		}
		s.d.newLayout = c.Layout
	}
	s.d.endRelayout(0)
	return true, nil
}

// mayHave refuses a layout that does not exist, or that the active hosts cannot hold.
func (s *State) mayHave(l Layout) *refusal {
	switch {
	case !l.Replicated():
		return refuse(code.InvalidArgument,
			"replicas: %d with %d witnesses is not a valid layout: use 3, 5, or 2 with 1 witness",
			l.Replicas, l.Witnesses)
	case s.d.newPlacer(s.d.loads(), anyHost).hostsFor(s.d.nextShard, l) == nil:
		refused := s.tooFewHosts(l.Replicas, l.Witnesses)
		if len(s.d.hostStates) > 0 {
			refused.detail += fmt.Sprintf(", and %d of them are drained or lost", len(s.d.hostStates))
		}
		refused.detail += ": let the missing hosts join (" + advice.Join() + ")"
		return refused
	}
	return nil
}

// MayHave returns the error with which the catalog would refuse a change to a layout now.
func (v *View) MayHave(l Layout) error {
	s := State{d: v.d}
	if refused := s.mayHave(l); refused != nil {
		return code.New(refused.code, "%s", refused.detail)
	}
	return nil
}

func (s *State) cancelLayout(c *CancelLayout) (changed bool, _ *refusal) {
	queues, refused := s.d.chosen(c.QueueID)
	if former, ok := s.d.relayouts.Get(0); ok && c.QueueID == 0 {
		s.d.relayouts.Delete(0)
		s.d.newLayout, changed = former.Former, true
	}
	for _, q := range queues {
		if former, ok := s.d.relayouts.Delete(q.ID); ok {
			s.d.want(*q, former.Former)
			changed = true
		}
	}
	return changed, refused
}

func (d *data) want(q Queue, l Layout) {
	q.Replicas, q.Witnesses = l.Replicas, l.Witnesses
	d.putQueue(q)
	d.endRelayout(q.ID)
}

// endRelayout forgets the former layout of a queue that has nothing left to cancel, and that of new queues when no
// queue has.
func (d *data) endRelayout(queueID uint64) {
	if r, ok := d.relayouts.Get(queueID); ok && queueID != 0 {
		if q, exists := d.queueByID(queueID); !exists || q.Layout() == r.Former || d.changing(q) == 0 {
			d.relayouts.Delete(queueID)
		}
	}
	if d.relayouts.Len() == 1 {
		d.relayouts.Delete(0)
	}
}

// moving applies a command that begins, advances or ends a shard's move, and takes up what follows for its layout.
func moving[C Command](s *State, shard uint64, c C, apply func(C) (bool, *refusal)) (bool, *refusal) {
	changed, refused := apply(c)
	if changed {
		s.d.history.touch(shard)
		s.d.classify(shard)
		s.d.endRelayout(s.d.placements.at(shard).QueueID)
	}
	return changed, refused
}

func (d *data) changing(q Queue) (partitions int) {
	shards := q.Shards
	if g := d.growths.at(q.ID); !g.Opened {
		shards = append(slices.Clip(shards), g.Shards...)
	}
	for _, shard := range shards {
		if d.needs[NeedLayout].has(shard) {
			partitions++
		}
	}
	return partitions
}

// Changing counts the partitions of a queue that do not have its layout yet.
func (v *View) Changing(q Queue) int { return v.d.changing(q) }

// FormerLayout returns the layout to which a cancel would take a queue, or with queueID 0 new queues. ok is false if
// there is nothing to cancel.
func (v *View) FormerLayout(queueID uint64) (_ Layout, ok bool) {
	r, ok := v.d.relayouts.Get(queueID)
	return r.Former, ok
}

// NewLayout returns the layout that was set for new queues; ok is false if none was.
func (v *View) NewLayout() (_ Layout, ok bool) { return v.d.newLayout, v.d.newLayout != Layout{} }

// Reshapes says whether a move changes the layout of a queue's shard.
func (p *Placement) Reshapes(m Move) bool {
	from, _ := p.Replica(m.From)
	to, seated := p.Replica(m.To)
	return p.Shard != ShardID && (m.Widens() || m.Narrows() || seated && roleOf(from.Birth) != roleOf(to.Birth))
}

// shape counts a shard's seats as they were before a move, which may be zero.
func (p *Placement) shape(m Move) (l Layout) {
	for _, r := range p.Replicas {
		if r.ID == m.From || r.ID != m.To && r.State <= ReplicaLost {
			l = l.with(r.Birth)
		}
	}
	return l
}

// misfits says whether a queue's shard has another layout than its queue, or is changing its layout.
func (d *data) misfits(p Placement) bool {
	q := d.queues.at(p.QueueID)
	m, moves := d.moves[p.Shard]
	return q != nil && (p.shape(m) != q.Layout() || moves && p.Reshapes(m))
}

// Unwanted says whether a move leads away from the layout that its queue is to have now.
func (v *View) Unwanted(m Move) bool {
	p := v.d.placements.at(m.Shard)
	q, _ := v.QueueByID(p.QueueID)
	has, want := p.shape(m), q.Layout()
	from, _ := p.Replica(m.From)
	to, _ := p.Replica(m.To)
	return p.Reshapes(m) && (!m.Narrows() && has.of(roleOf(to.Birth)) >= want.of(roleOf(to.Birth)) ||
		!m.Widens() && has.of(roleOf(from.Birth)) <= want.of(roleOf(from.Birth)))
}

// mayExchange says whether a replica may give its seat to a replica of the other role.
func (d *data) mayExchange(p Placement, from Replica, role HostRole) bool {
	q, _ := d.queueByID(p.QueueID)
	has, want := p.shape(Move{}), q.Layout()
	return d.reached(LevelLayouts) && p.Shard != ShardID &&
		has.of(role) < want.of(role) && has.of(roleOf(from.Birth)) > want.of(roleOf(from.Birth))
}

// mayNarrow says whether a queue's shard may lose a replica for good.
func (d *data) mayNarrow(p Placement, from Replica) *refusal {
	q, _ := d.queueByID(p.QueueID)
	has, want, role := p.shape(Move{}), q.Layout(), roleOf(from.Birth)
	rest := p.withState(from.ID, ReplicaRetired)
	switch {
	case has.voters() <= want.voters() || has.of(role) <= want.of(role):
		return refuse(code.MutationFenced, "shard %d needs replica %d for its queue's layout", p.Shard, from.ID)
	case !rest.Majority(func(Replica) bool { return true }) || !slices.ContainsFunc(rest.Replicas, holdsMessages):
		return refuse(code.ReplicaNeeded, "too many other replicas of shard %d are lost", p.Shard)
	}
	return nil
}

// withState returns a copy of the placement in which a replica has another state.
func (p Placement) withState(id queue.ReplicaID, state ReplicaState) Placement {
	p.Replicas = slices.Clone(p.Replicas)
	p.Replicas[id-1].State = state
	return p
}
