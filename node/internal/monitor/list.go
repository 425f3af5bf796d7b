package monitor

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/history"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The limits of ListQueueStats.
const (
	defaultPage = 50
	maxPage     = 200
	sparkSteps  = 40
)

// views says which queues each view has, indexed by tierqv1.QueueView.
var views = [...]func(*tierqv1.QueueStats) bool{
	tierqv1.QueueView_QUEUE_VIEW_ALL:      func(*tierqv1.QueueStats) bool { return true },
	tierqv1.QueueView_QUEUE_VIEW_CONCERNS: func(s *tierqv1.QueueStats) bool { return len(s.Concerns) > 0 },
	tierqv1.QueueView_QUEUE_VIEW_DEAD: func(s *tierqv1.QueueStats) bool {
		return slices.Contains(s.Concerns, "dead")
	},
	tierqv1.QueueView_QUEUE_VIEW_DELAYED: func(s *tierqv1.QueueStats) bool { return s.Load.GetDelayed() > 0 },
	tierqv1.QueueView_QUEUE_VIEW_ONE_DISK: func(s *tierqv1.QueueStats) bool {
		return s.DataCopies == 1 || s.State == oneDisk
	},
	tierqv1.QueueView_QUEUE_VIEW_NO_CONSUMER: func(s *tierqv1.QueueStats) bool {
		return slices.Contains(s.Concerns, concernNoConsumer) && len(s.DeadLetterSources) == 0
	},
	tierqv1.QueueView_QUEUE_VIEW_MOVED: func(s *tierqv1.QueueStats) bool { return s.Load.GetMoved() > 0 },
	tierqv1.QueueView_QUEUE_VIEW_FAILING: func(s *tierqv1.QueueStats) bool {
		return s.Load.GetRetrying()+s.Load.GetDead() > 0 || len(s.DeadLetterQueues) > 0
	},
	tierqv1.QueueView_QUEUE_VIEW_SCHEDULED: func(s *tierqv1.QueueStats) bool { return s.Load.GetSchedules() > 0 },
}

// figure reads the number by which a queue is sorted; false if it is absent.
type figure func(*tierqv1.QueueStats) (float64, bool)

func ofLoad[N uint32 | uint64 | float64](field func(*tierqv1.QueueLoad) *N) figure {
	return func(s *tierqv1.QueueStats) (float64, bool) {
		if s.Load == nil || field(s.Load) == nil {
			return 0, false
		}
		return float64(*field(s.Load)), true
	}
}

// sorts holds the values of ListQueueStatsRequest.sort. The order by name needs no figure.
var sorts = map[string]figure{
	"":          func(s *tierqv1.QueueStats) (float64, bool) { return -float64(urgency(s)), true },
	"name":      nil,
	"state":     func(s *tierqv1.QueueStats) (float64, bool) { return float64(gravity[s.State]), true },
	"waiting":   ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return &l.Waiting }),
	"oldest":    ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return l.OldestAgeMs }),
	"in":        ofLoad(func(l *tierqv1.QueueLoad) *float64 { return l.InPerSecond }),
	"out":       ofLoad(func(l *tierqv1.QueueLoad) *float64 { return l.OutPerSecond }),
	"again":     ofLoad(func(l *tierqv1.QueueLoad) *float64 { return l.AgainPerSecond }),
	"in-flight": ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return l.InFlight }),
	"retrying":  ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return &l.Retrying }),
	"dead":      ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return &l.Dead }),
	"delayed":   ofLoad(func(l *tierqv1.QueueLoad) *uint64 { return &l.Delayed }),
	"consumers": ofLoad(func(l *tierqv1.QueueLoad) *uint32 { return l.Consumers }),
}

// ListQueueStats implements api.Monitor.
func (m *Monitor) ListQueueStats(ctx context.Context,
	r *tierqv1.ListQueueStatsRequest) (*tierqv1.ListQueueStatsResponse, error) {
	if err := checkList(r); err != nil {
		return nil, err
	}
	sc, s, err := m.surveyFor(ctx, r.GetAllTenants())
	if err != nil {
		return nil, err
	}
	out, page := list(s.sketches(sc), s.letterLinks(), sc, r)
	out.SurveyedUnixMs = unixMs(s.at)
	for _, q := range page {
		out.Queues = append(out.Queues, s.letterLinks().annotate(m.withHistory(s.whole(q.id)), sc))
	}
	return out, nil
}

// checkList leaves the length of strings to the listener, which bounds them for all calls.
func checkList(r *tierqv1.ListQueueStatsRequest) error {
	switch _, sortable := sorts[r.GetSort()]; {
	case r.GetView() < 0 || int(r.GetView()) >= len(views):
		return code.New(code.InvalidArgument, "view: %d, use a value of QueueView, 0 to %d", r.View, len(views)-1)
	case !sortable:
		return code.New(code.InvalidArgument, "sort: %.32q, leave it empty or use one of %s",
			r.Sort, strings.Join(slices.Sorted(maps.Keys(sorts))[1:], ", "))
	case r.GetLimit() > maxPage:
		return code.New(code.InvalidArgument, "limit: %d, use 1 to %d", r.Limit, maxPage)
	}
	return nil
}

// list returns the answer to a checked request without its queues, and the queues of its page.
func list(queues iter.Seq[*queueFigures], links letterLinks, sc scope,
	r *tierqv1.ListQueueStatsRequest) (*tierqv1.ListQueueStatsResponse, []listed) {
	out := &tierqv1.ListQueueStatsResponse{ViewCounts: make([]uint32, len(views))}
	words := strings.Fields(strings.ToLower(r.GetSearch()))
	var matched []listed
	by := sorts[r.GetSort()]
	seen := &tierqv1.QueueStats{} // Other calls share the stats of a survey, so the links go into this copy.
	for q := range queues {
		if !sc.covers(q) || !q.matches(words, sc) {
			continue
		}
		seen.Tenant, seen.Name, seen.Concerns, seen.Load = q.tenant, q.queue.Name, q.stats.Concerns, q.stats.Load
		seen.State, seen.DataCopies = q.stats.State, q.stats.DataCopies
		if links.annotate(seen, sc); seen.Load == nil {
			out.WithoutLoad++
		}
		for view, has := range views {
			if has(seen) {
				out.ViewCounts[view]++
			}
		}
		if views[r.GetView()](seen) {
			matched = append(matched, listedBy(by, q, len(matched)))
			out.Dead += q.stats.Load.GetDead()
			out.Delayed += q.stats.Load.GetDelayed()
		}
	}
	out.Matched = uint32(len(matched))
	sortListed(matched, r.GetDescending())
	page := matched[min(r.GetOffset(), out.Matched):]
	return out, page[:min(len(page), int(cmp.Or(r.GetLimit(), defaultPage)))]
}

// matches looks at the tenant's name only if the list shows it. Otherwise "de" would find all of the default tenant.
func (q *queueFigures) matches(words []string, sc scope) bool {
	shown := q.path
	if !sc.allTenants() || q.tenant == catalog.DefaultTenant {
		shown = q.path[len(q.tenant)+1:]
	}
	return !slices.ContainsFunc(words, func(word string) bool {
		if strings.Contains(word, "/") {
			return !strings.Contains(q.path, word)
		}
		return !strings.Contains(shown, word)
	})
}

// listed is a queue's place in a list.
type listed struct {
	id     uint64
	place  int // by tenant and name
	absent int
	value  float64
}

// listedBy takes nil for the order by name.
func listedBy(by figure, q *queueFigures, place int) listed {
	l, known := listed{id: q.queue.GetId(), place: place, value: float64(place)}, true
	if by != nil {
		l.value, known = by(q.stats)
	}
	if !known {
		l.absent = 1
	}
	return l
}

// sortListed keeps equal figures in the order of tenant and name.
func sortListed(queues []listed, descending bool) {
	slices.SortFunc(queues, func(a, b listed) int {
		order := cmp.Compare(a.value, b.value)
		if descending {
			order = -order
		}
		return cmp.Or(a.absent-b.absent, order, a.place-b.place)
	})
}

// withHistory returns a copy of a queue's figures with the history of now.
func (m *Monitor) withHistory(q *queueFigures) *tierqv1.QueueStats {
	out := proto.CloneOf(q.stats)
	if m.history != nil {
		out.WaitingHistory = m.history.Spark(history.Key{Kind: history.Queue, ID: q.queue.Id}, sparkSteps)
	}
	return out
}
