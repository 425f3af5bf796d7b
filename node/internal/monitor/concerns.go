package monitor

import (
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const concernNoConsumer = "no-consumer"

type concern struct {
	name    string
	applies func(*queueFigures) bool
}

// concerns are those of QueueStats.concerns, the gravest first.
var concerns = []concern{
	{"stopped", inState(stopped)},
	{"unknown", inState(unknown)},
	{"read-only", inState(readOnly)},
	{"full", inPartition(func(p partitionFigures) bool { return p.Full != "" })},
	{"parked", inGroup(func(g groupFigures) bool { return g.Parked != nil })},
	{"dead", inGroup(func(g groupFigures) bool { return g.Dead > 0 })},
	{concernNoConsumer, lacksConsumer},
	{"in-flight-limit", inGroup(atInFlightLimit)},
	{"paused", func(q *queueFigures) bool { return q.queue.Options.GetPaused() || hasPausedGroup(q) }},
}

var hasPausedGroup = inGroup(func(g groupFigures) bool { return g.Config.GetPaused() })

// urgency is the greater, the graver a queue's gravest concern is; 0 if the queue has none.
func urgency(s *tierqv1.QueueStats) int {
	if len(s.Concerns) == 0 {
		return 0
	}
	return len(concerns) - slices.IndexFunc(concerns, func(c concern) bool { return c.name == s.Concerns[0] })
}

func inState(state tierqv1.QueueState) func(*queueFigures) bool {
	return inPartition(func(p partitionFigures) bool { return p.state == state })
}

func inPartition(is func(partitionFigures) bool) func(*queueFigures) bool {
	return func(q *queueFigures) bool { return slices.ContainsFunc(q.parts, is) }
}

func inGroup(is func(groupFigures) bool) func(*queueFigures) bool {
	return inPartition(func(p partitionFigures) bool { return slices.ContainsFunc(p.groups, is) })
}

// atInFlightLimit reports whether the limit holds messages back.
func atInFlightLimit(g groupFigures) bool {
	limit := uint64(g.Config.GetMaxInFlight())
	return limit != 0 && g.InFlight >= limit && g.Unfinished > g.InFlight
}

func lacksConsumer(q *queueFigures) bool {
	if load := q.stats.Load; load != nil && load.Groups == 0 {
		return load.GetOldestAgeMs() >= uint64(idleAfter.Milliseconds())
	}
	return len(q.stats.GroupsWithoutConsumer) > 0
}

// groupsWithoutConsumer judges a group by all of its partitions, because a consumer takes them in turns.
func groupsWithoutConsumer(q *queueFigures) (names []string) {
	if q.stats.Load == nil {
		return nil
	}
	for _, sum := range q.groups {
		served := func(g groupFigures) bool {
			return g.Name == sum.Name && (!g.homeKnown || !g.idle || len(g.consumers) > 0)
		}
		if sum.OldestAgeMs >= uint64(idleAfter.Milliseconds()) && !inGroup(served)(q) {
			names = append(names, sum.Name)
		}
	}
	return names
}
