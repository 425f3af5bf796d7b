package monitor

import (
	"slices"
	"strings"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// gravity orders the states of a queue.
var gravity = map[tierqv1.QueueState]int{healthy: 0, oneDisk: 1, readOnly: 2, unknown: 3, stopped: 4}

// sum works out the queue's own figures from those of its partitions.
func (q *queueFigures) sum() {
	q.path = strings.ToLower(q.tenant + "/" + q.queue.Name)
	q.groups = groupsOf(q.parts)
	q.stats = &tierqv1.QueueStats{
		Tenant: q.tenant, Name: q.queue.Name, Partitions: uint32(len(q.parts)), State: healthy, Load: q.load(q.parts),
	}
	q.stats.Cold = !slices.ContainsFunc(q.parts, func(p partitionFigures) bool { return !p.Cold })
	for i, p := range q.parts {
		if gravity[p.state] > gravity[q.stats.State] {
			q.stats.State = p.state
		}
		if i == 0 || p.DataCopies < q.stats.DataCopies {
			q.stats.DataCopies = p.DataCopies
		}
	}
	q.stats.GroupsWithoutConsumer = groupsWithoutConsumer(q)
	for _, c := range concerns {
		if c.applies(q) {
			q.stats.Concerns = append(q.stats.Concerns, c.name)
		}
	}
}

func groupsOf(parts []partitionFigures) []*tierqv1.Group {
	lists := make([]*tierqv1.ListGroupsResponse, len(parts))
	for i, p := range parts {
		lists[i] = &tierqv1.ListGroupsResponse{}
		for _, g := range p.groups {
			lists[i].Groups = append(lists[i].Groups, g.Group)
		}
	}
	if len(lists) == 1 {
		return lists[0].Groups
	}
	return route.MergeGroups(lists)
}

// load sums some partitions of the queue. The result is nil if one of them is not known.
func (q *queueFigures) load(parts []partitionFigures) *tierqv1.QueueLoad {
	load, unfinished := &tierqv1.QueueLoad{}, map[string]uint64{}
	for _, p := range parts {
		if p.stored == nil {
			return nil
		}
		load.Messages += p.stored.Messages
		load.Bytes += p.stored.Bytes
		load.Delayed += p.stored.Delayed
		load.Schedules += p.stored.Schedules
		for _, g := range p.groups {
			if load.Dead += g.Dead; g.Config.GetDeadLetterQueue() != "" {
				load.Moved += g.Exported
			}
			load.Retrying += g.Retrying
			unfinished[g.Name] += g.Unfinished
			load.Waiting = max(load.Waiting, unfinished[g.Name])
		}
	}
	load.Groups, load.OldestAgeMs = uint32(len(unfinished)), oldestOf(parts)
	switch {
	case load.Groups > 0:
	case q.queue.Options.GetMode() == tierqv1.QueueMode_QUEUE_MODE_LOG:
		load.OldestAgeMs = new(uint64) // The messages wait for nobody, and would drown the fleet's real backlog.
	default:
		load.Waiting = load.Messages
	}
	addConsumers(load, parts)
	addRates(load, parts)
	return load
}

func oldestOf(parts []partitionFigures) *uint64 {
	var age uint64
	for _, p := range parts {
		if len(p.groups) == 0 {
			if p.oldest == nil {
				return nil
			}
			age = max(age, *p.oldest)
		}
		for _, g := range p.groups {
			if !g.oldestKnown {
				return nil
			}
			age = max(age, g.OldestAgeMs)
		}
	}
	return &age
}

func addConsumers(load *tierqv1.QueueLoad, parts []partitionFigures) {
	var inFlight uint64
	var consumers []uint64
	for _, p := range parts {
		for _, g := range p.groups {
			if !g.homeKnown {
				return
			}
			inFlight, consumers = inFlight+g.InFlight, append(consumers, g.consumers...)
		}
	}
	slices.Sort(consumers)
	load.InFlight, load.Consumers = &inFlight, new(uint32(len(slices.Compact(consumers))))
}

func addRates(load *tierqv1.QueueLoad, parts []partitionFigures) {
	var sum rates
	for _, p := range parts {
		if p.rates == nil {
			return
		}
		sum = rates{sum.in + p.rates.in, sum.out + p.rates.out, sum.again + p.rates.again}
	}
	load.InPerSecond, load.OutPerSecond, load.AgainPerSecond = &sum.in, &sum.out, &sum.again
}
