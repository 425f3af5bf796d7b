package home

import (
	"maps"
	"time"
)

// With key order, each page of a removal or burial makes the next message of a key ready, which a later page was to
// take. The pages of such an act form a *series*, and its keys are closed until it ends.

const (
	// seriesPatience is how long the keys stay closed for a caller that has gone.
	seriesPatience = 30 * time.Second
	// Beyond maxSeriesKeys all keys are closed.
	maxSeriesKeys = 64 << 10
)

// actSeries are the series under way in one group. They share their keys, which open when the last series ends.
type actSeries struct {
	ends  map[uint64]time.Duration
	until time.Duration // the latest of ends
	keys  map[flowKey]struct{}
}

// set gives a series its end, and forgets those that have ended.
func (s *actSeries) set(series uint64, end, now time.Duration) {
	if s.trim(now); s.ends == nil {
		s.ends, s.keys = map[uint64]time.Duration{}, map[flowKey]struct{}{}
	}
	s.ends[series], s.until = end, 0
	maps.DeleteFunc(s.ends, func(_ uint64, end time.Duration) bool { return end <= now })
	for _, end := range s.ends {
		s.until = max(s.until, end)
	}
	s.trim(now)
}

func (s *actSeries) trim(now time.Duration) {
	if s.until <= now {
		*s = actSeries{}
	}
}

func (s *actSeries) close(key flowKey) {
	if len(s.keys) < maxSeriesKeys {
		s.keys[key] = struct{}{}
	}
}

func (s *actSeries) closes(key flowKey, now time.Duration) bool {
	if s.until <= now || key == 0 {
		return false
	}
	_, listed := s.keys[key]
	return listed || len(s.keys) == maxSeriesKeys
}

// EndPage follows each page of an ActRequest.Series, also a page without messages. The last one opens the keys.
func (k *Keeper) EndPage(group string, series uint64, last bool) {
	g, err := k.group(group)
	if err != nil {
		return // The keys have gone with the ledger.
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch l, now := g.led, k.o.Boot(); {
	case l == nil || l.series.ends[series] == 0:
	case last:
		l.series.set(series, now, now)
		l.reopen(never)
		g.pump()
	default:
		l.series.set(series, now+seriesPatience, now)
	}
}
