package transport

import (
	"sync"
	"time"

	"github.com/tierq/tierq/host/internal/task"
)

// slotStall is how long an outgoing snapshot waits for a slot if no slot is freed meanwhile. Each waiting snapshot
// occupies one of dragonboat's snapshot workers. The same workers open the replicas that start, so snapshots that wait
// behind a slow link must not occupy all of them for long.
const slotStall = 2 * time.Second

// snapshotSlots is a semaphore that bounds the memory of outgoing snapshots. Dragonboat buffers up to 14 MiB of each. A
// snapshot takes one slot while it is read from the store, and one while it is sent. Safe for concurrent use.
//
// The number of snapshot workers depends on the host's memory, and there are half as many slots. A host also receives
// half as many snapshots at once as it has workers, but at least eight.
type snapshotSlots struct {
	most  int
	freed *task.Broadcast

	mu      sync.Mutex
	used    int
	movedAt time.Time // when a slot was last freed, or taken by the method await
}

func newSnapshotSlots(most int) *snapshotSlots {
	return &snapshotSlots{most: most, freed: task.NewBroadcast()}
}

// await takes a slot. It returns false if stop is closed first, or if no slot is freed for slotStall.
func (s *snapshotSlots) await(stop <-chan struct{}) bool {
	for {
		freed := s.freed.Next()
		s.mu.Lock()
		fits, left := s.used < s.most, slotStall-time.Since(s.movedAt)
		if fits {
			s.used, s.movedAt = s.used+1, time.Now()
		}
		s.mu.Unlock()
		if fits || left <= 0 {
			return fits
		}
		select {
		case <-freed:
		case <-time.After(left):
		case <-stop:
			return false
		}
	}
}

// force takes a slot even above the limit, for a snapshot that is in memory already.
func (s *snapshotSlots) force() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used++
}

func (s *snapshotSlots) free() {
	s.mu.Lock()
	s.used, s.movedAt = s.used-1, time.Now()
	s.mu.Unlock()
	s.freed.Signal()
}
