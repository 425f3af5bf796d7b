package health

import (
	"sync"
	"time"
)

const (
	// meterWindow is the time over which a Meter averages. A reading covers one to two windows.
	meterWindow = 500 * time.Millisecond
	// perByte is the time that a write may take for each byte, which is 20 MB a second. A host with more data to write
	// must not look slower than the other hosts.
	perByte = 50 * time.Nanosecond
)

// Meter measures a host's durable writes. Times are uptimes. The zero value has seen no write. Safe for concurrent
// use.
type Meter struct {
	mu      sync.Mutex
	current window
	earlier window
	ended   time.Duration // when the last write did
	took    time.Duration // by that write
}

// window sums up the durations of writes in seconds, and their squares.
type window struct {
	began        time.Duration
	sum, squares float64
}

// Wrote takes a durable write of some bytes, which has just ended.
func (m *Meter) Wrote(began, now time.Duration, bytes int) {
	took := max(now-began-time.Duration(bytes)*perByte, 0)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked(now)
	m.ended, m.took = now, took
	m.current.sum += took.Seconds()
	m.current.squares += took.Seconds() * took.Seconds()
}

func (m *Meter) advanceLocked(now time.Duration) {
	switch age := now - m.current.began; {
	case age >= 2*meterWindow:
		m.earlier, m.current = window{}, window{began: now}
	case age >= meterWindow:
		m.earlier, m.current = m.current, window{began: now}
	}
}

// Read returns Work.WriteTime, and the time since the last write. The mean is weighted by duration: a disk that pauses
// for most of the time also does many quick writes between its pauses. Without a recent write, the last write counts.
func (m *Meter) Read(now time.Duration) (writeTime, idle time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked(now)
	if sum := m.earlier.sum + m.current.sum; sum > 0 {
		return time.Duration((m.earlier.squares + m.current.squares) / sum * float64(time.Second)), now - m.ended
	}
	return m.took, now - m.ended
}
