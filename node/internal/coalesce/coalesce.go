// Package coalesce coalesces a host's small Raft proposals while the host is short of CPU and many producers publish.
// It provides a shared timer, the Beat, and small proposals wait for its next tick. A proposal costs three hosts about
// as much as dozens of messages do, and proposals that are sent together share packets and fsyncs.
//
// Ticks fall on multiples of their period in wall time. Each period divides the next longer period, so the ticks of
// hosts with different periods still coincide. A wrong clock makes the sharing less effective, but does no other harm.
package coalesce

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// The period is zero, or doubles from shortest to longest.
	shortest = 5 * time.Millisecond
	longest  = 40 * time.Millisecond
	// window is how long producers and CPU are watched for one step of the period. It holds whole periods.
	window = 4 * longest
	// beatsPerBar is how much longer the commands wait that no caller is in a hurry for.
	beatsPerBar = 4
	// manyProducers is the least number in a window. Fewer producers wait for their answers, so a pause fills nothing.
	manyProducers = 100
	// The period grows from the busy share short on, and shrinks below spare.
	short, spare = 0.85, 0.70
)

// Beat is the beat of one host. It has no goroutine, and no timer while nobody publishes. Safe for concurrent use. The
// nil Beat never beats.
//
// Every 160 ms, the period doubles if 100 producers are active and the CPU is 85 % busy. Below 70 %, the period
// halves. The period ranges from 5 to 40 ms.
type Beat struct {
	cpu      func() Times
	period   atomic.Int64
	watching atomic.Bool
	seen     [16]atomic.Uint64 // one bit for each hash of a producer in this window

	last Times // at the end of the last window with many producers; only judge uses it
}

// New returns a beat that reads the use of CPU from cpu.
func New(cpu func() Times) *Beat { return &Beat{cpu: cpu} }

// Saw notes a publish of a producer.
func (b *Beat) Saw(producer uint64) {
	if b == nil {
		return
	}
	hash := producer * 0x9e3779b97f4a7c15 >> 54
	if word, bit := &b.seen[hash/64], uint64(1)<<(hash%64); word.Load()&bit == 0 {
		word.Or(bit)
	}
	if !b.watching.Load() && b.watching.CompareAndSwap(false, true) {
		time.AfterFunc(window, b.judge)
	}
}

// Period returns the time between two beats, or 0 while commands do not wait.
func (b *Beat) Period() time.Duration {
	if b == nil {
		return 0
	}
	return time.Duration(b.period.Load())
}

// Until returns the time to the next beat, or 0 while commands do not wait.
func (b *Beat) Until() time.Duration { return untilMultiple(b.Period()) }

// UntilBar is Until for every fourth beat.
func (b *Beat) UntilBar() time.Duration { return untilMultiple(beatsPerBar * b.Period()) }

func untilMultiple(period time.Duration) time.Duration {
	if period == 0 {
		return 0
	}
	return period - time.Duration(time.Now().UnixNano())%period
}

// judge ends a window.
func (b *Beat) judge() {
	producers := 0
	for i := range b.seen {
		producers += bits.OnesCount64(b.seen[i].Swap(0))
	}
	if producers < manyProducers {
		b.period.Store(0)
		b.last = Times{}
		b.watching.Store(false)
		return
	}
	now := b.cpu()
	if b.last != (Times{}) {
		b.period.Store(int64(next(b.Period(), now.busySince(b.last))))
	}
	b.last = now
	time.AfterFunc(window, b.judge)
}

// next moves the period by one step. Producers that wait for their answers thus find the period at which the CPU is
// just used up.
func next(period time.Duration, busy float64) time.Duration {
	switch {
	case busy >= short:
		return min(max(2*period, shortest), longest)
	case busy >= spare:
		return period
	case period > shortest:
		return period / 2
	}
	return 0
}
