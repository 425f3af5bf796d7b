package monitor

import (
	"iter"
	"strings"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A survey of a fleet with cold partitions has only the queues that run, or have a waiting consumer. A caller gets the
// others by a walk over the shelf. The walk merges one queue of each sort, and takes the others to be like it.

// sort is equal for cold queues that have the same state, concerns and findings now.
type sort struct {
	kind    uint64
	ageStep int
	idle    bool
}

// sortOf takes nil for a queue that is not on the shelf yet.
func sortOf(q *shelved, now time.Time) sort {
	if q == nil {
		return sort{}
	}
	return sort{q.kind, doctor.AgeStep(q.age(now)), q.age(now) >= idleAfter}
}

// inScope yields the queues of a scope by tenant and name.
func (s *survey) inScope(sc scope) iter.Seq[catalog.Queue] {
	return func(yield func(catalog.Queue) bool) {
		v := s.stamp.view
		for _, tenant := range v.Owners() {
			if id, _ := v.TenantID(tenant); !sc.coversTenant(tenant, id) {
				continue
			}
			for q := range v.QueuesFrom(tenant, "") {
				if sc.grants.Show(q.Name) && !yield(q) {
					return
				}
			}
		}
	}
}

// shelvedIn yields the queues of a scope that the survey has left out, each with its record on the shelf or nil.
func (s *survey) shelvedIn(sc scope) iter.Seq2[catalog.Queue, *shelved] {
	return func(yield func(catalog.Queue, *shelved) bool) {
		if s.cold == nil {
			return
		}
		for q := range s.inScope(sc) {
			if s.byID[q.ID] == nil && !yield(q, s.cold.shelf.get(q.ID)) {
				return
			}
		}
	}
}

// whole returns the figures of any queue of the survey's catalog.
func (s *survey) whole(id uint64) *queueFigures {
	if q := s.byID[id]; q != nil {
		return q
	}
	q, _ := s.stamp.view.QueueByID(id)
	figures := s.mergeQueue(q)
	figures.sum()
	return figures
}

// groupsNamed returns the groups of a queue; nil if there is no such queue.
func (s *survey) groupsNamed(tenant, name string) []*tierqv1.Group {
	if q, ok := s.stamp.view.Queue(tenant, name); ok {
		return s.whole(q.ID).groups
	}
	return nil
}

// sketches yields at least the queues of a scope, by tenant and name. A queue on the shelf comes as a sketch: it has
// only what a list filters and sorts by, and the next step of the loop overwrites it.
func (s *survey) sketches(sc scope) iter.Seq[*queueFigures] {
	return func(yield func(*queueFigures) bool) {
		if s.cold == nil {
			for _, q := range s.queues {
				if !yield(q) {
					return
				}
			}
			return
		}
		sketch := &queueFigures{tenantID: sc.tenantID, queue: &tierqv1.Queue{}, stats: &tierqv1.QueueStats{}}
		load := &tierqv1.QueueLoad{
			OldestAgeMs: new(uint64), InFlight: new(uint64), Consumers: new(uint32),
			InPerSecond: new(float64), OutPerSecond: new(float64), AgainPerSecond: new(float64),
		}
		models := map[sort]*tierqv1.QueueStats{}
		for q := range s.inScope(sc) {
			next := s.byID[q.ID]
			if next == nil {
				row := s.cold.shelf.get(q.ID)
				like := sortOf(row, s.at)
				if models[like] == nil {
					models[like] = s.whole(q.ID).stats
				}
				next = sketch.draw(q, models[like], row, load, s.at)
			}
			if !yield(next) {
				return
			}
		}
	}
}

// draw makes q the sketch of a queue that is like a model. row may be nil.
func (q *queueFigures) draw(of catalog.Queue, model *tierqv1.QueueStats, row *shelved, load *tierqv1.QueueLoad,
	now time.Time) *queueFigures {
	q.tenant, q.queue.Id, q.queue.Name, q.path = of.Tenant, of.ID, of.Name, strings.ToLower(of.Tenant+"/"+of.Name)
	q.stats.State, q.stats.DataCopies, q.stats.Concerns = model.State, model.DataCopies, model.Concerns
	if q.stats.Load = nil; row != nil && row.known {
		load.Waiting, load.Dead, load.Delayed, load.Moved = row.waiting, row.dead, row.delayed, row.moved
		load.Retrying, load.Schedules = row.retrying, row.schedules
		*load.OldestAgeMs, q.stats.Load = uint64(row.age(now).Milliseconds()), load
	}
	return q
}

// examineShelved visits the queues of a scope that the survey has left out. The first queues of each sort are visited
// one by one, so that findings have examples, and one more stands for the rest.
func (s *survey) examineShelved(sc scope, visit func(q *queueFigures, times int), forwards forwarding) {
	seen := map[sort]int{}
	cold := func(id uint64) *queueFigures {
		q := s.whole(id)
		q.stats.Cold = true // even if this one has woken since the survey
		return q
	}
	type standIn struct {
		id   uint64
		like sort
	}
	var standIns []standIn
	for q, row := range s.shelvedIn(sc) {
		like := sortOf(row, s.at)
		if seen[like]++; seen[like] <= doctor.Examples {
			visit(cold(q.ID), 1)
		} else if seen[like] == doctor.Examples+1 {
			standIns = append(standIns, standIn{q.ID, like})
		}
		if row != nil && len(row.forwardsTo) > 0 {
			forwards[q.Key()] = row.forwardsTo
		}
	}
	for _, q := range standIns {
		visit(cold(q.id), seen[q.like]-doctor.Examples)
	}
}
