// Package history keeps the last hour of five figures for many subjects, in a bounded amount of memory.
//
// The package does not know where the figures come from, and never asks the time. One caller adds a sample of every
// subject once a step; any goroutine may read.
//
// Room goes to the subjects in the order of their keys: the fleet, the tenants, then the queues, each kind by rising
// id. The subjects behind the last one that fits are not kept, so a lack of room always hits the same subjects. A
// subject that finds room again starts a new history.
package history

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
	"unsafe"
)

const (
	// Step is the time between two samples.
	Step = 10 * time.Second
	// Steps is the length of a full series.
	Steps = int(time.Hour / Step)
	// MaxBytes is the memory that a host gives its history. It holds about 4,200 subjects whose figures all change at
	// every step, or 140,000 idle ones.
	MaxBytes = 32 << 20
	// Unknown stands for a figure that nobody knows, in a Sample and in a Series.
	Unknown = -1
)

// Kind says what a subject is. A lower kind gets room first.
type Kind uint8

// The kinds of subjects.
const (
	Fleet Kind = iota
	Tenant
	Queue
)

// Key names a subject.
type Key struct {
	Kind Kind
	ID   uint64
}

func (k Key) compare(o Key) int { return cmp.Or(cmp.Compare(k.Kind, o.Kind), cmp.Compare(k.ID, o.ID)) }

// Sample holds a subject's figures at one step. A figure that is negative, infinite or NaN counts as Unknown.
type Sample struct {
	InPerSecond, OutPerSecond, AgainPerSecond, Waiting, OldestAgeSeconds float32
}

// UnknownSample returns the Sample of a subject that exists, but of which no figure is known.
func UnknownSample() Sample { return Sample{Unknown, Unknown, Unknown, Unknown, Unknown} }

// Series is a subject's history. The slices belong to the caller, have one length of at most Steps, and end with the
// newest sample. They are empty if the subject is not kept.
type Series struct {
	// First is the time of the first step, by the wall clock as it stood at the newest sample.
	First time.Time
	// NoRoom is set if the subject is not kept for lack of room.
	NoRoom bool

	InPerSecond, OutPerSecond, AgainPerSecond, Waiting, OldestAgeSeconds []float32
}

// Store is the history of all subjects. It is safe for concurrent use.
type Store struct {
	maxBytes int

	mu       sync.RWMutex
	grid     grid
	subjects []*subject // sorted by key; a map would not give memory back, and its size is not known
	bytes    int
	cut      *Key // the first key that found no room; nil if all did
}

// emptyBytes covers a Store and its cut, with the allocator's rounding.
const emptyBytes = 2 * int(unsafe.Sizeof(Store{}))

// New returns an empty Store that holds at most maxBytes of memory. A bound below some hundred bytes keeps no subject.
func New(maxBytes int) *Store { return &Store{maxBytes: maxBytes, bytes: emptyBytes} }

// Add records one step. samples names all subjects that exist: the others are forgotten. Add does not keep the map.
//
// at should come from time.Now, whose monotonic reading makes jumps of the wall clock harmless. Steps without a call
// become Unknown. A further call in a step that has its sample is ignored.
func (s *Store) Add(at time.Time, samples map[Key]Sample) {
	keys := slices.AppendSeq(make([]Key, 0, len(samples)), maps.Keys(samples))
	slices.SortFunc(keys, Key.compare)
	s.mu.Lock()
	defer s.mu.Unlock()
	steps := s.grid.advance(at)
	if steps == 0 {
		return
	}
	s.forgetLocked(samples)
	s.recordLocked(keys, samples, steps-1)
}

// forgetLocked removes the subjects that have no sample.
func (s *Store) forgetLocked(samples map[Key]Sample) {
	s.subjects = slices.DeleteFunc(s.subjects, func(sub *subject) bool {
		_, exists := samples[sub.key]
		if !exists {
			s.bytes -= sub.bytes()
		}
		return !exists
	})
}

// recordLocked gives each of the sorted keys its sample, until the room is used up.
func (s *Store) recordLocked(keys []Key, samples map[Key]Sample, skipped int) {
	done, rest := make([]*subject, 0, len(s.subjects)), s.subjects
	s.cut = nil
	for _, key := range keys {
		if s.isCutLocked(key) {
			break
		}
		var sub *subject
		if len(rest) > 0 && rest[0].key == key {
			sub, rest[0], rest = rest[0], nil, rest[1:]
			s.bytes -= sub.bytes()
			sub.add(UnknownSample(), skipped)
		} else {
			sub = &subject{key: key}
		}
		sub.add(samples[key], 1)
		s.bytes += sub.bytes()
		done = append(done, sub)
		rest = s.evictLocked(rest)
		done = s.evictLocked(done)
	}
	s.subjects = append([]*subject(nil), done...) // without the spare capacity, which nobody is charged for
}

// evictLocked removes subjects from the end of list while the Store is over its bound.
func (s *Store) evictLocked(list []*subject) []*subject {
	for last := len(list) - 1; last >= 0 && s.bytes > s.maxBytes; last-- {
		s.bytes -= list[last].bytes()
		s.cut = new(list[last].key)
		list = slices.Delete(list, last, last+1)
	}
	return list
}

func (s *Store) isCutLocked(key Key) bool { return s.cut != nil && key.compare(*s.cut) >= 0 }

func (s *Store) findLocked(key Key) *subject {
	i, ok := slices.BinarySearchFunc(s.subjects, key, func(sub *subject, k Key) int { return sub.key.compare(k) })
	if !ok {
		return nil
	}
	return s.subjects[i]
}

// Read returns a subject's history since its first sample, or for the last hour.
func (s *Store) Read(key Key) Series {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sub := s.findLocked(key)
	if sub == nil {
		return Series{NoRoom: s.isCutLocked(key)}
	}
	return Series{
		First:            s.grid.newest.Round(0).Add(-time.Duration(sub.steps-1) * Step),
		InPerSecond:      sub.in.values(sub.steps),
		OutPerSecond:     sub.out.values(sub.steps),
		AgainPerSecond:   sub.again.values(sub.steps),
		Waiting:          sub.waiting.values(sub.steps),
		OldestAgeSeconds: sub.oldest.values(sub.steps),
	}
}

// Spark returns a subject's waiting messages in at most n points, oldest first; nil if the subject is not kept. A point
// is the maximum of its steps, so it is Unknown only if they all are.
func (s *Store) Spark(key Key, n int) []float32 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sub := s.findLocked(key)
	if sub == nil || n <= 0 {
		return nil
	}
	all := sub.waiting.values(sub.steps)
	points := make([]float32, min(n, len(all)))
	for i := range points {
		points[i] = slices.Max(all[i*len(all)/len(points) : (i+1)*len(all)/len(points)])
	}
	return points
}

// Keys returns those of the kept subjects of a kind, by rising id.
func (s *Store) Keys(kind Kind) (keys []Key) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, sub := range s.subjects {
		if sub.key.Kind == kind {
			keys = append(keys, sub.key)
		}
	}
	return keys
}

// Bytes returns an upper bound of the memory that the Store holds between calls.
func (s *Store) Bytes() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.bytes
}
