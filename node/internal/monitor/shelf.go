package monitor

import (
	"cmp"
	"sync"
	"time"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
)

// shelf keeps each queue as its partitions were when they last went cold, and the sums of each tenant. The zero value
// is empty. Safe for concurrent use.
//
// A full host reads a partition once each time the partition goes cold. A survey reads one batch, and a background
// goroutine reads the rest, working a quarter of the time.
//
// The history and the metrics count no consumers, so they take all cold queues from the shelf.
type shelf struct {
	mu      sync.RWMutex
	queues  map[uint64]*shelved // by id
	tenants map[string]*shelfSum
}

// shelved is one queue. It never changes once it is on the shelf.
type shelved struct {
	id     uint64
	tenant string
	parts  []shelvedPart
	// kind is equal for queues that have the same state and the same findings, whichever hosts are up.
	kind uint64
	// forwardsTo names the dead-letter queues of the groups.
	forwardsTo []string

	// known says that all partitions have been read. The other figures need it.
	known                  bool
	waiting, dead, delayed uint64
	moved, retrying        uint64
	messages, schedules    uint64
	oldest                 time.Time // since when the oldest message waits; zero: none does
}

// shelvedPart is a report on one cold partition.
type shelvedPart struct {
	at      time.Time // zero: there is none
	applied uint64
	// doubtful says that the report may become wrong while the partition stays cold.
	doubtful bool
	replica  []byte // a surveyv1.Replica, which takes a tenth of the memory this way
}

func newShelvedPart(r *surveyv1.Replica, at time.Time) shelvedPart {
	p := shelvedPart{at: at, applied: r.Stored.Applied}
	p.doubtful = r.Standing != nil || r.UnmatchedLately || r.LostLately || r.ClockAheadMs != 0 ||
		len(r.ScheduleWarnings) > 0
	for i, live := range r.Live {
		unfinished := r.Stored.Messages
		if len(r.Stored.Groups) > 0 {
			unfinished = r.Stored.Groups[i].Unfinished
		}
		// Without an oldest message, a delayed one may come due.
		p.doubtful = p.doubtful || live.LostLately || live.OldestAgeMs == nil ||
			unfinished > 0 && *live.OldestAgeMs == 0
		r.Live[i] = &surveyv1.Live{OldestAgeMs: live.OldestAgeMs, Account: live.Account, LostLately: live.LostLately}
	}
	var err error
	if p.replica, err = proto.Marshal(r); err != nil {
		return shelvedPart{}
	}
	return p
}

// open returns the report with the ages of now; nil if there is none.
func (p shelvedPart) open(now time.Time) *surveyv1.Replica {
	r := &surveyv1.Replica{}
	if p.at.IsZero() || proto.Unmarshal(p.replica, r) != nil {
		return nil
	}
	for _, live := range r.Live {
		if live.GetOldestAgeMs() > 0 {
			*live.OldestAgeMs += uint64(max(0, now.Sub(p.at).Milliseconds()))
		}
	}
	return r
}

// part returns a partition by its number. q may be nil.
func (q *shelved) part(number int) shelvedPart {
	if q == nil || number >= len(q.parts) {
		return shelvedPart{}
	}
	return q.parts[number]
}

// age returns how long the oldest message has waited.
func (q *shelved) age(now time.Time) time.Duration {
	if q.oldest.IsZero() {
		return 0
	}
	return max(now.Sub(q.oldest), time.Millisecond)
}

// shelfSum adds up the known queues of a tenant.
type shelfSum struct {
	queues        int
	waiting, dead uint64
	byAge         *btree.BTreeG[*shelved] // those with an oldest message, the oldest first
}

func newShelfSum() *shelfSum {
	older := func(a, b *shelved) bool { return cmp.Or(a.oldest.Compare(b.oldest), cmp.Compare(a.id, b.id)) < 0 }
	return &shelfSum{byAge: btree.NewBTreeGOptions(older, btree.Options{NoLocks: true})}
}

// get returns nil for a queue that is not on the shelf.
func (s *shelf) get(id uint64) *shelved {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.queues[id]
}

// put replaces a queue; with nil it removes the queue.
func (s *shelf) put(id uint64, q *shelved) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil {
		s.queues, s.tenants = map[uint64]*shelved{}, map[string]*shelfSum{}
	}
	if was := s.queues[id]; was != nil && was.known {
		t := s.tenants[was.tenant]
		t.queues, t.waiting, t.dead = t.queues-1, t.waiting-was.waiting, t.dead-was.dead
		if t.byAge.Delete(was); t.queues == 0 {
			delete(s.tenants, was.tenant)
		}
	}
	if q == nil {
		delete(s.queues, id)
		return
	}
	if s.queues[id] = q; !q.known {
		return
	}
	t := s.tenants[q.tenant]
	if t == nil {
		t = newShelfSum()
		s.tenants[q.tenant] = t
	}
	t.queues, t.waiting, t.dead = t.queues+1, t.waiting+q.waiting, t.dead+q.dead
	if !q.oldest.IsZero() {
		t.byAge.Set(q)
	}
}

// ids returns those of all queues, in no order.
func (s *shelf) ids() (ids []uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for id := range s.queues {
		ids = append(ids, id)
	}
	return ids
}

// moving returns the queues that have moved dead letters, in no order.
func (s *shelf) moving() (rows []*shelved) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, q := range s.queues {
		if q.moved > 0 {
			rows = append(rows, q)
		}
	}
	return rows
}

// sumBeside returns the totals of a tenant's known queues without some of them, and how many queues these are.
func (s *shelf) sumBeside(tenant string, without map[uint64]bool, now time.Time) (sum Totals, queues int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.tenants[tenant]
	if t == nil {
		return sum, 0
	}
	sum, queues = Totals{Waiting: t.waiting, Dead: t.dead}, t.queues
	for id := range without {
		if q := s.queues[id]; q != nil && q.known {
			sum.Waiting, sum.Dead, queues = sum.Waiting-q.waiting, sum.Dead-q.dead, queues-1
		}
	}
	t.byAge.Scan(func(q *shelved) bool {
		if !without[q.id] {
			sum.Oldest = q.age(now)
		}
		return without[q.id]
	})
	return sum, queues
}
