package monitor

import (
	"slices"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxLinked is the limit of QueueStats.dead_letter_queues and QueueStats.dead_letter_sources.
const maxLinked = 5

// letterLinks joins the queues that have moved dead letters with their dead-letter queues, if those store messages.
// The lists are sorted. The zero value joins none.
type letterLinks struct {
	targets, sources map[catalog.QueueKey][]string
}

// letterLinks needs a survey of all queues.
func (s *survey) letterLinks() letterLinks {
	s.linking.Do(func() {
		forwards := forwarding{}
		for _, q := range s.queues {
			if q.stats.Load.GetMoved() > 0 {
				forwards.add(q)
			}
		}
		if s.cold != nil {
			for _, row := range s.cold.shelf.moving() {
				if q, ok := s.stamp.view.QueueByID(row.id); ok && s.byID[row.id] == nil {
					forwards[q.Key()] = row.forwardsTo
				}
			}
		}
		s.links = linkLetters(forwards, s.storesMessages)
	})
	return s.links
}

func (s *survey) storesMessages(key catalog.QueueKey) bool {
	q, ok := s.stamp.view.Queue(key.Tenant, key.Name)
	if surveyed := s.byID[q.ID]; surveyed != nil {
		return surveyed.stats.Load.GetMessages() > 0
	}
	if !ok || s.cold == nil {
		return false
	}
	row := s.cold.shelf.get(q.ID)
	return row != nil && row.messages > 0
}

func linkLetters(forwards forwarding, stores func(catalog.QueueKey) bool) letterLinks {
	l := letterLinks{map[catalog.QueueKey][]string{}, map[catalog.QueueKey][]string{}}
	for from, names := range forwards {
		for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
			if to := (catalog.QueueKey{Tenant: from.Tenant, Name: name}); stores(to) {
				l.targets[from], l.sources[to] = append(l.targets[from], name), append(l.sources[to], from.Name)
			}
		}
	}
	for _, names := range l.sources {
		slices.Sort(names)
	}
	return l
}

// annotate returns stats with the linked queues that a scope shows. It writes to stats, which must be the caller's.
func (l letterLinks) annotate(stats *tierqv1.QueueStats, sc scope) *tierqv1.QueueStats {
	key := catalog.QueueKey{Tenant: stats.Tenant, Name: stats.Name}
	stats.DeadLetterQueues, stats.DeadLetterSources = shownOf(l.targets[key], sc), shownOf(l.sources[key], sc)
	return stats
}

func shownOf(names []string, sc scope) (shown []string) {
	for _, name := range names {
		if len(shown) == maxLinked {
			break
		}
		if sc.grants.Show(name) {
			shown = append(shown, name)
		}
	}
	return shown
}
