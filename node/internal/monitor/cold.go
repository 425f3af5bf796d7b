package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/partition"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// transitTime is how long a partition may wake or go cold, without a leader that reports, and still count as working.
const transitTime = 2 * time.Second

// transits remembers since when running partitions have had no leader that reports. The zero value is ready.
type transits struct {
	mu    sync.Mutex
	spans map[uint64][2]time.Time // the first and the last such survey, by shard
}

// begins notes a partition without such a leader, and says whether it has only just lost or not yet found one.
func (t *transits) begins(shard uint64, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	span, known := t.spans[shard]
	if !known || now.Sub(span[1]) > maxGap {
		span[0] = now
	}
	if span[1] = now; t.spans == nil {
		t.spans = map[uint64][2]time.Time{}
	}
	t.spans[shard] = span
	return now.Sub(span[0]) < transitTime
}

// keepOnly forgets the partitions that a survey of all queues has not noted.
func (t *transits) keepOnly(surveyed time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.spans, func(_ uint64, span [2]time.Time) bool { return span[1].Before(surveyed) })
}

// coldSide is what a survey knows beyond the reports while partitions go cold.
type coldSide struct {
	at       time.Time
	shelf    *shelf
	transits *transits
	waiting  map[uint64][]*surveyv1.Waiting // by shard
}

func newColdSide(s *surveyor, reports map[uint64]report, at time.Time) *coldSide {
	c := &coldSide{at: at, shelf: &s.shelf, transits: &s.transits, waiting: map[uint64][]*surveyv1.Waiting{}}
	for _, r := range reports {
		for _, w := range r.GetWaiting() {
			c.waiting[w.Shard] = append(c.waiting[w.Shard], w)
		}
	}
	return c
}

// placedOnly is the leadership of a partition of which only the placement is needed.
func placedOnly(shard uint64) api.PartitionInfo { return api.PartitionInfo{Shard: shard} }

// rests says whether a partition without a leader's report counts as cold. One in transit gets the leader and the
// copies that it is about to have.
func (t testimony) rests(q *tierqv1.Queue, p *tierqv1.Partition) bool {
	if t.cold == nil || p.Cold {
		return p.Cold
	}
	if p.QuorumState == partition.QuorumHalted || !t.cuts.HasQuorum(p, t.alive) ||
		!t.cold.transits.begins(p.Shard, t.cold.at) {
		return false
	}
	p.QuorumState, p.DataCopies = partition.QuorumHealthy, 0
	for _, r := range p.Replicas {
		if r.Role != "full" || !t.alive[r.Host] {
			continue
		}
		if p.DataCopies = min(p.DataCopies+1, 2); !t.alive[p.LeaderHost] {
			p.LeaderHost, p.LeaderApi = r.Host, r.Api
		}
	}
	if p.DataCopies < 2 && q.Options.GetDurability() == tierqv1.Durability_DURABILITY_STRICT {
		p.QuorumState = partition.QuorumReadOnly
	}
	return true
}

// mergeCold completes a partition that rests: from a report if there is one, and else from the shelf.
func (t testimony) mergeCold(f *partitionFigures, queue string) {
	f.state = t.stateOf(f.Partition, true)
	if host, ok := t.source(f.Partition, false); ok {
		f.check = t.completeCheck(f.check)
		t.takeFigures(f, queue, host)
	} else if t.cold != nil {
		f.takeShelved(f.shelved, queue, t.cold.at)
	}
	if f.rates = (&rates{}); t.cold == nil {
		return
	}
	for i := range f.groups {
		g := &f.groups[i]
		if g.homeKnown, g.idle = true, f.Cold; f.Cold {
			g.WaitingReceives, g.consumers = 0, nil
		}
		for _, w := range t.cold.waiting[f.Shard] {
			if w.Group != g.Id {
				continue
			}
			g.WaitingReceives += w.Receives
			for _, name := range w.Consumers {
				g.consumers = append(g.consumers, hashOf(g.Name+"/"+name))
			}
		}
	}
}

// takeShelved is takeFigures for a partition on the shelf.
func (f *partitionFigures) takeShelved(p shelvedPart, queue string, now time.Time) {
	r := p.open(now)
	if r == nil {
		return
	}
	f.take(r, queue, now, func(*groupFigures) {})
	same := func(row *tierqv1.ReplicaStanding) bool { return row.ReplicaId == r.Standing.GetReplicaId() }
	if i := slices.IndexFunc(f.check.Replicas, same); i >= 0 && r.Standing != nil && f.check.Replicas[i].Error == "" {
		f.check.Replicas[i], f.check.Last = r.Standing, r.LastRound
	}
}

// waiting returns the receives that wait on this host at some cold shards.
func (h *Host) waiting(shards []uint64) (out []*surveyv1.Waiting) {
	for _, shard := range shards {
		for group, p := range h.Member.Waiters(shard) {
			out = append(out, &surveyv1.Waiting{
				Shard: shard, Group: uint64(group), Receives: uint64(p.Waiters), Consumers: p.Consumers,
			})
		}
	}
	return out
}
