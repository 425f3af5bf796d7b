package monitor

import (
	"context"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
)

const (
	// One batch looks at batchQueues queues, and ends early once it has batchReads partitions to read.
	batchQueues = 1000
	batchReads  = 200
	// stockPause is how many times as long as a batch has taken the next one waits.
	stockPause = 3
	// doubtsPerSurvey is how many of the doubtful queues each survey reads again.
	doubtsPerSurvey = 100
)

// stocker keeps a shelf up to date by difference: it reads a partition once each time the partition has gone cold.
type stocker struct {
	ctx   context.Context
	host  *Host
	shelf *shelf
	ask   func(ctx context.Context, host uint64, shards []uint64) report
	seed  maphash.Seed

	working sync.WaitGroup

	mu     waitlock.Mutex // held during a batch
	view   *catalog.View
	silent string // as in stamp
	warm   []uint64
	// due has the queues to look at, the newest last. doubts has those to look at again some time.
	due, doubts idList
	busy        bool // a goroutine works through due
}

// idList is a list without repeats.
type idList struct {
	ids []uint64
	has map[uint64]bool
}

func (l *idList) add(ids ...uint64) {
	for _, id := range ids {
		if l.has == nil {
			l.has = map[uint64]bool{}
		}
		if !l.has[id] {
			l.ids, l.has[id] = append(l.ids, id), true
		}
	}
}

// cut removes and returns the ids from one position to another.
func (l *idList) cut(from, to int) []uint64 {
	out := slices.Clone(l.ids[from:to])
	for _, id := range out {
		delete(l.has, id)
	}
	if l.ids = slices.Delete(l.ids, from, to); len(l.ids) == 0 {
		*l = idList{}
	}
	return out
}

// follow takes up what has changed since the last survey, and shelves the newest changes. A goroutine does the rest.
func (s *stocker) follow(now stamp, warm []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	again := len(s.doubts.ids)
	if now.silent == s.silent {
		again = min(again, doubtsPerSurvey)
	}
	s.due.add(s.doubts.cut(0, again)...)
	s.due.add(s.changedLocked(now.view, warm)...)
	s.view, s.silent, s.warm = now.view, now.silent, warm
	if s.batchLocked(); len(s.due.ids) > 0 && !s.busy {
		s.busy = true
		s.working.Go(s.work)
	}
}

// changedLocked returns the ids of the queues that may differ from the shelf.
func (s *stocker) changedLocked(v *catalog.View, warm []uint64) (ids []uint64) {
	shards, known := s.host.News.take()
	var placed []uint64
	if known = known && s.view != nil; known {
		placed, known = v.ChangedSince(s.view.Version())
	}
	if !known {
		ids = s.shelf.ids()
		for p := range v.PlacementsFrom(0) {
			ids = append(ids, p.QueueID)
		}
		return ids
	}
	for _, shard := range s.warm { // No news tells of a shard whose last running replica has died with its host.
		if _, still := slices.BinarySearch(warm, shard); !still {
			shards = append(shards, shard)
		}
	}
	for _, shard := range slices.Concat(placed, shards) {
		p, _ := v.Placement(shard)
		if p.QueueID == 0 {
			p, _ = s.view.Placement(shard)
		}
		ids = append(ids, p.QueueID)
	}
	return ids
}

func (s *stocker) work() {
	for busy := true; busy; {
		s.mu.Lock()
		began := time.Now()
		s.batchLocked()
		busy = len(s.due.ids) > 0
		s.busy = busy
		s.mu.Unlock()
		select {
		case <-time.After(stockPause * time.Since(began)):
		case <-s.ctx.Done():
			return
		}
	}
}

// batchLocked shelves the last queues of due.
func (s *stocker) batchLocked() {
	var queues []catalog.Queue
	wanted, reads := map[uint64][]uint64{}, 0 // shards by host
	for len(s.due.ids) > 0 && len(queues) < batchQueues && reads < batchReads {
		id := s.due.cut(len(s.due.ids)-1, len(s.due.ids))[0]
		q, exists := s.view.QueueByID(id)
		if !exists || q.Tenant == catalog.StagingTenant {
			s.shelf.put(id, nil)
			continue
		}
		queues = append(queues, q)
		was := s.shelf.get(id)
		for i, shard := range q.Shards {
			if host, ok := s.readAt(shard, was.part(i)); ok {
				wanted[host], reads = append(wanted[host], shard), reads+1
			}
		}
	}
	read, checks := s.read(wanted), s.host.Checks()
	for _, q := range queues {
		s.shelve(q, read, checks)
	}
}

// readAt returns the host that is to read a partition, unless the partition runs or the shelf has it.
func (s *stocker) readAt(shard uint64, have shelvedPart) (host uint64, ok bool) {
	if p, _ := s.view.Placement(shard); p.Unborn() || !s.host.Raft.Cold().Rests(shard) {
		return 0, false
	}
	hosts, applied := s.host.Raft.Cold().Holders(shard)
	hosts = slices.DeleteFunc(hosts, func(id uint64) bool { return !s.host.Member.Alive(id) || s.host.stalled(id) })
	switch {
	case len(hosts) == 0 || have.applied == applied && applied > 0 && !have.doubtful:
		return 0, false
	case slices.Contains(hosts, s.host.ID):
		return s.host.ID, true
	}
	return hosts[shard%uint64(len(hosts))], true
}

// read asks some hosts side by side. A shard without an answer has a zero entry.
func (s *stocker) read(wanted map[uint64][]uint64) map[uint64]shelvedPart {
	ctx, cancel := context.WithTimeout(s.ctx, reportTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	read := map[uint64]shelvedPart{}
	for host, shards := range wanted {
		asking.Go(func() {
			got := s.ask(ctx, host, shards)
			mu.Lock()
			defer mu.Unlock()
			for _, shard := range shards {
				if read[shard] = (shelvedPart{}); got.byShard[shard].GetStored() != nil {
					read[shard] = newShelvedPart(got.byShard[shard], got.at)
				}
			}
		})
	}
	asking.Wait()
	return read
}

// shelve puts a queue on the shelf, with the partitions that were just read and the others as they were.
func (s *stocker) shelve(q catalog.Queue, read map[uint64]shelvedPart, checks StatusFunc) {
	now, was := time.Now(), s.shelf.get(q.ID)
	row := &shelved{id: q.ID, tenant: q.Tenant, parts: make([]shelvedPart, len(q.Shards))}
	for i, shard := range q.Shards {
		part, asked := read[shard]
		missed := asked && part.at.IsZero()
		if p, _ := s.view.Placement(shard); p.Unborn() {
			part = newShelvedPart(unbornReplica(), now)
		} else if part.at.IsZero() {
			part = was.part(i)
		}
		if row.parts[i] = part; missed || part.doubtful || part.at.IsZero() {
			s.doubts.add(q.ID)
		}
	}
	s.sum(row, q, checks, now)
	s.shelf.put(q.ID, row)
}

func unbornReplica() *surveyv1.Replica {
	return &surveyv1.Replica{Stored: &surveyv1.Stored{}, Live: []*surveyv1.Live{{OldestAgeMs: new(uint64)}}}
}

// sum works out a queue's figures and its kind from its partitions.
func (s *stocker) sum(row *shelved, q catalog.Queue, checks StatusFunc, now time.Time) {
	f := &queueFigures{queue: fleet.Describe(s.view, q, placedOnly).Proto()}
	var kind []byte
	for i, p := range f.queue.Partitions {
		part := partitionFigures{Partition: p, check: checks(p.Shard, false)}
		part.takeShelved(row.part(i), q.Name, now)
		f.parts = append(f.parts, part)
		holders, _ := s.host.Raft.Cold().Holders(p.Shard)
		for _, n := range append(holders, uint64(len(part.groups))) {
			kind = binary.AppendUvarint(kind, n)
		}
		kind = doctor.AppendStandingTraits(kind, part.check)
		for _, g := range part.groups {
			if to := g.Config.GetDeadLetterQueue(); to != "" && !slices.Contains(row.forwardsTo, to) {
				row.forwardsTo = append(row.forwardsTo, to)
			}
		}
	}
	if load := f.load(f.parts); load != nil {
		row.known, row.waiting, row.dead, row.delayed = true, load.Waiting, load.Dead, load.Delayed
		row.moved, row.retrying, row.messages, row.schedules = load.Moved, load.Retrying, load.Messages, load.Schedules
		if age := load.GetOldestAgeMs(); age > 0 {
			row.oldest = now.Add(-time.Duration(age) * time.Millisecond)
		}
		kind = append(kind, "known"...)
	}
	row.kind = maphash.Bytes(s.seed, doctor.AppendTraits(kind, f.queue, groupsOf(f.parts)))
}
