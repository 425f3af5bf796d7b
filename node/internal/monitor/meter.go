package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// A rate covers the time since the newest reading that is rateWindow old, or else since the first reading.
	rateWindow = 9 * time.Second
	// minRateSpan is the least time that gives a rate, and the least time between two kept readings.
	minRateSpan = 500 * time.Millisecond
	// maxGap is the longest time between two readings that still gives a rate.
	maxGap = 25 * time.Second
	// idleAfter is how long a group must have settled nothing to count as idle.
	idleAfter = time.Minute
	// unevenAfter is how long a create or a delete of a group may take to reach all partitions' reports.
	unevenAfter = 5 * time.Second
)

// rates are messages a second.
type rates struct{ in, out, again float64 }

// meter remembers what takes more than one survey to tell. Shard and queue ids are never used twice, so a queue that is
// made again starts anew.
type meter struct {
	mu          sync.Mutex
	shards      map[uint64]*shardMeter
	unevenSince map[uint64]time.Time // by queue id
	surveyed    time.Time            // the last survey of all queues
}

// shardMeter sums the rises of a partition's counters. It reads only leaders: a replica that catches up would look like
// a burst.
type shardMeter struct {
	born      time.Time // zero unless the partition was made between two surveys
	applied   uint64
	published uint64
	groups    map[uint64]*groupMeter
	now       reading
	earlier   []reading // oldest first
}

type reading struct {
	at             time.Time
	in, out, again uint64
}

type groupMeter struct {
	acked, retries, dead uint64
	settledAt            time.Time
}

// observe takes up a queue's counters, and gives the queue its rates.
func (m *meter) observe(q *queueFigures, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.shards == nil {
		m.shards, m.unevenSince = map[uint64]*shardMeter{}, map[uint64]time.Time{}
	}
	for i := range q.parts {
		p := &q.parts[i]
		if p.Cold {
			delete(m.shards, p.Shard)
			continue
		}
		s := m.shards[p.Shard]
		if s == nil {
			s = &shardMeter{}
			if m.shards[p.Shard] = s; now.Sub(m.surveyed) < maxGap {
				s.born = now
				if was := p.shelved.open(now); was != nil { // The partition was cold at the last survey.
					s.read(&partitionFigures{stored: was.Stored, at: m.surveyed})
				}
			}
		}
		q.young = q.young || now.Sub(s.born) < rateWindow
		if p.byLeader {
			s.read(p)
			s.tell(p)
		}
	}
	since, was := m.unevenSince[q.queue.Id]
	switch {
	case hasEqualGroups(q.parts):
		delete(m.unevenSince, q.queue.Id)
	case !was:
		m.unevenSince[q.queue.Id] = now
	default:
		q.uneven = now.Sub(since) >= unevenAfter
	}
}

// hasEqualGroups is also true if a partition's groups are not known.
func hasEqualGroups(parts []partitionFigures) bool {
	if len(parts) == 1 {
		return true
	}
	in := map[string]int{}
	for _, p := range parts {
		if p.stored == nil {
			return true
		}
		for _, g := range p.groups {
			in[g.Name]++
		}
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(in)), func(n int) bool { return n != len(parts) })
}

// keepOnly forgets all but the queues of a survey of all.
func (m *meter) keepOnly(queues []*queueFigures, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	shards, uneven := make(map[uint64]*shardMeter, len(m.shards)), map[uint64]time.Time{}
	for _, q := range queues {
		for _, p := range q.parts {
			if s := m.shards[p.Shard]; s != nil {
				shards[p.Shard] = s
			}
		}
		if since, ok := m.unevenSince[q.queue.Id]; ok {
			uneven[q.queue.Id] = since
		}
	}
	m.shards, m.unevenSince, m.surveyed = shards, uneven, now
}

// read ignores figures that are older than the last: those of a reused report, or of a leader that still applies.
func (s *shardMeter) read(p *partitionFigures) {
	if p.stored.Applied < s.applied || !p.at.After(s.now.at) {
		return
	}
	first := s.now.at.IsZero()
	if p.at.Sub(s.now.at) > maxGap {
		s.earlier = s.earlier[:0]
	}
	if s.now.at = p.at; first || p.stored.Applied != s.applied {
		s.now.in += rise(s.published, p.stored.Published)
		s.applied, s.published = p.stored.Applied, p.stored.Published
		s.readGroups(p.stored.Groups)
	}
	for len(s.earlier) > 1 && p.at.Sub(s.earlier[1].at) >= rateWindow {
		s.earlier = slices.Delete(s.earlier, 0, 1)
	}
	if n := len(s.earlier); n == 0 || p.at.Sub(s.earlier[n-1].at) >= minRateSpan {
		s.earlier = append(s.earlier, s.now)
	}
}

func (s *shardMeter) readGroups(groups []*tierqv1.Group) {
	next := make(map[uint64]*groupMeter, len(groups))
	for _, g := range groups {
		was := s.groups[g.Id]
		if was == nil {
			was = &groupMeter{}
		}
		s.now.out += rise(was.acked, g.Acked)
		s.now.again += rise(was.retries, g.RetriesTotal)
		if g.Acked > was.acked || g.RetriesTotal > was.retries || g.DeadTotal > was.dead {
			was.settledAt = s.now.at
		}
		was.acked, was.retries, was.dead = g.Acked, g.RetriesTotal, g.DeadTotal
		next[g.Id] = was
	}
	s.groups = next
}

// rise is 0 for a counter that has fallen, as the acks of a group do with a reset.
func rise(was, is uint64) uint64 { return max(was, is) - was }

// tell gives a partition its rates, and marks its idle groups.
func (s *shardMeter) tell(p *partitionFigures) {
	if len(s.earlier) == 0 || p.at.Sub(s.now.at) > rateWindow {
		return
	}
	for i := range p.groups {
		g := s.groups[p.groups[i].Id]
		p.groups[i].idle = g != nil && s.now.at.Sub(g.settledAt) >= idleAfter
	}
	from := s.earlier[0]
	if span := s.now.at.Sub(from.at); span >= minRateSpan {
		perSecond := func(n uint64) float64 { return float64(n) / span.Seconds() }
		p.rates = &rates{
			in: perSecond(s.now.in - from.in), out: perSecond(s.now.out - from.out),
			again: perSecond(s.now.again - from.again),
		}
	}
}
