package wal

import (
	"sync"
	"time"
)

const (
	// The mean covers syncSlots slots of syncSlotTime, of which the newest is still being filled.
	syncSlots    = 6
	syncSlotTime = 10 * time.Second
	// hangTime is the age from which an unfinished batch counts. A busy log nearly always has a younger one, which
	// would only add noise to the mean.
	hangTime = time.Second
)

// SyncTime returns the mean time of the fdatasyncs of about the last minute; ok is false if there was none. If the
// current batch has waited for the disk for a second or more, and longer than that mean, the result is its wait so far.
// SyncTime never waits for the disk, and may be called during and after Close.
func (l *Log) SyncTime() (d time.Duration, ok bool) { return l.syncs.read(time.Now()) }

// syncTimes keeps the times of the recent syncs. The histogram cannot tell them: it counts since the start.
type syncTimes struct {
	origin time.Time // of the slots' numbers

	mu    sync.Mutex // never held during I/O or with another lock
	slots [syncSlots]syncSlot
	begun time.Time // of the current batch; zero if there is none
}

type syncSlot struct {
	number, count int64
	sum           time.Duration
}

func (s *syncTimes) slotNumber(at time.Time) int64 { return int64(at.Sub(s.origin) / syncSlotTime) }

// begin and end enclose a whole batch, because a disk that hangs may also stop its write or the seal of a segment.
func (s *syncTimes) begin(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun = now
}

func (s *syncTimes) end() { s.begin(time.Time{}) }

// add records a sync that has just finished.
func (s *syncTimes) add(now time.Time, took time.Duration) {
	number := s.slotNumber(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := &s.slots[number%syncSlots]
	if slot.number != number {
		*slot = syncSlot{number: number}
	}
	slot.count++
	slot.sum += took
}

func (s *syncTimes) read(now time.Time) (time.Duration, bool) {
	oldest := s.slotNumber(now) - syncSlots + 1
	s.mu.Lock()
	defer s.mu.Unlock()
	var recent syncSlot
	for _, slot := range s.slots {
		if slot.number >= oldest {
			recent.count += slot.count
			recent.sum += slot.sum
		}
	}
	mean := recent.sum / time.Duration(max(recent.count, 1))
	if waited := now.Sub(s.begun); !s.begun.IsZero() && waited >= hangTime {
		return max(mean, waited), true
	}
	return mean, recent.count > 0
}
