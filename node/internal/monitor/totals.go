package monitor

import (
	"context"
	"time"
)

// Totals adds up the queues of a tenant.
type Totals struct {
	// Waiting and Dead are the sums of QueueLoad's fields, and Oldest is the greatest of its ages.
	Waiting, Dead uint64
	Oldest        time.Duration
}

// Totals returns those of each tenant that has queues, by a recent survey. It leaves a tenant out if the load of one of
// its queues is not known.
func (m *Monitor) Totals(ctx context.Context) (map[string]Totals, error) {
	s, err := m.surveyor.recentSums(ctx)
	if err != nil {
		return nil, err
	}
	totals := s.shelvedTotals()
	for _, q := range s.queues {
		load := q.stats.Load
		if t, known := totals[q.tenant]; known && load != nil {
			age := time.Duration(load.GetOldestAgeMs()) * time.Millisecond
			totals[q.tenant] = Totals{t.Waiting + load.Waiting, t.Dead + load.Dead, max(t.Oldest, age)}
		} else {
			delete(totals, q.tenant)
		}
	}
	return totals, nil
}

// shelvedTotals returns, for each tenant, the totals of the queues that the survey has left out, if they are known.
func (s *survey) shelvedTotals() map[string]Totals {
	surveyed := map[string]map[uint64]bool{}
	for _, q := range s.queues {
		if surveyed[q.tenant] == nil {
			surveyed[q.tenant] = map[uint64]bool{}
		}
		surveyed[q.tenant][q.queue.Id] = true
	}
	totals := map[string]Totals{}
	for _, tenant := range s.stamp.view.Owners() {
		var sum Totals
		var queues int
		if s.cold != nil {
			sum, queues = s.cold.shelf.sumBeside(tenant, surveyed[tenant], s.at)
		}
		if queues+len(surveyed[tenant]) >= s.stamp.view.QueueCount(tenant) {
			totals[tenant] = sum
		}
	}
	return totals
}
