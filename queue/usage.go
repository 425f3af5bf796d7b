package queue

import "github.com/tierq/tierq/queue/store"

// What a byte quota charges beside bodies, headers and keys: about the size of each record and its index entries.
const (
	messageCharge  = 48
	producerCharge = 48
	recordCharge   = 64 // a dedup id, delay, schedule, token bucket, retry state, recorded lease or dead letter
)

// dedupsAtOpen bounds the dedup ids that Open counts, so that a long dedup window does not slow a start.
const dedupsAtOpen = 10_000

// Usage is what a partition counts against its tenant's quotas. Usage is derived from the state and is not stored.
type Usage struct {
	Applied Index
	// Bytes is Counters.Bytes. OverheadBytes is the charge for the records around these bytes.
	Bytes, OverheadBytes uint64
	Groups               uint32
	// UnmatchedBytes is the part of both that evictable messages take. It never leads to a refusal.
	UnmatchedBytes uint64
}

// Charged returns the bytes that a quota refuses publishes for.
func (u Usage) Charged() uint64 { return u.Bytes + u.OverheadBytes - u.UnmatchedBytes }

// UsageOf returns the usage of a partition. Only a *QueueStateMachine knows its overhead.
func UsageOf(r Reader) Usage {
	if s, ok := r.(interface{ Usage() Usage }); ok {
		return s.Usage()
	}
	meta, groups := r.ReadStats()
	return Usage{Applied: meta.Applied, Bytes: meta.Counters.Bytes, Groups: uint32(len(groups))}
}

// Usage reads no key. The overhead lacks some dedup ids until DedupsCounted.
func (s *QueueStateMachine) Usage() Usage {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.usageLocked()
}

// TryUsage is Usage, and returns false in place of a wait for an apply or an install.
func (s *QueueStateMachine) TryUsage() (Usage, bool) {
	if !s.mu.TryRLock() {
		return Usage{}, false
	}
	defer s.mu.RUnlock()
	return s.usageLocked(), true
}

func (s *QueueStateMachine) usageLocked() Usage {
	c := &s.meta.Counters
	records := uint64(max(s.dedups.n, 0))
	for _, id := range s.ids {
		g := s.groups[id]
		records += g.c.Retrying + g.c.Leased + g.c.Dead
	}
	return Usage{
		Applied: s.meta.Applied, Bytes: c.Bytes, Groups: uint32(len(s.ids)),
		OverheadBytes: s.meta.overheadBytes() + records*recordCharge, UnmatchedBytes: s.meta.UnmatchedKept.Charge(),
	}
}

// dedupCount is the number of stored dedup ids. The count decides nothing in apply.
type dedupCount struct {
	n     int64
	whole bool // false: n is too low by a constant
}

// countDedups counts stored dedup ids until stop, which gets the count so far, returns true.
func countDedups(r store.Reader, stop func(n int64) bool) *dedupCount {
	it := openIter(r, []byte{kindDedupAge}, []byte{kindDedupAge + 1})
	defer it.Close()
	c := new(dedupCount)
	for ok := it.First(); ok; ok = it.Next() {
		if stop(c.n) {
			return c
		}
		c.n++
	}
	check(it.Err())
	c.whole = true
	return c
}

// DedupsCounted reports whether Usage includes every dedup id. If not, call CountDedups.
func (s *QueueStateMachine) DedupsCounted() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.dedups.whole
}

// CountDedups completes the count that Open or Reload began. The call reads every dedup id, and may run beside Apply.
// The call gives up once canceled returns an error, and returns that error.
func (s *QueueStateMachine) CountDedups(canceled func() error) (err error) {
	defer recoverFault(&err)
	s.mu.RLock()
	count, before, snap := s.dedups, s.dedups.n, s.shard.Snapshot()
	s.mu.RUnlock()
	defer snap.Close()
	found := countDedups(snap, func(int64) bool { return canceled() != nil })
	s.mu.Lock()
	defer s.mu.Unlock()
	if found.whole && !count.whole { // After a reload, count is no longer in use.
		count.n, count.whole = count.n+found.n-before, true
	}
	return canceled()
}

// Overdue reports whether a dedup id, an operation or a producer has run out by now and is still stored. Every command
// forgets some of those, and Chores asks for a command if none comes.
func (s *QueueStateMachine) Overdue(now Stamp) (overdue bool, err error) {
	defer recoverFault(&err)
	k := s.everything()
	defer k.close()
	return k.overdue(now), nil
}

// AddPair adds one key and value of a partition's saved state. All pairs together give the partition's Usage. An error
// wraps ErrCorrupt.
func (u *Usage) AddPair(key, value []byte) error {
	if len(key) == 0 {
		return corruptf("an empty key")
	}
	switch key[0] {
	case kindMeta:
		var m metaValue
		if err := m.decode(value); err != nil {
			return err
		}
		u.Applied, u.Bytes = m.Applied, u.Bytes+m.Counters.Bytes
		u.OverheadBytes += m.overheadBytes()
		u.UnmatchedBytes += m.UnmatchedKept.Charge()
	case kindGroup:
		u.Groups++
	case kindDedup, kindRetry, kindLease, kindDead:
		u.OverheadBytes += recordCharge
	}
	return nil
}

func (m *metaValue) overheadBytes() uint64 {
	c := &m.Counters
	return c.Messages*messageCharge + c.Producers*producerCharge + (c.Delayed+m.Schedules)*recordCharge +
		m.scheduleBytes + m.tokenBuckets*recordCharge
}
