package home

import (
	"encoding/binary"
	"slices"

	"github.com/tierq/tierq/queue"
)

// backlog is a queue of rising addresses in little memory: a run of consecutive addresses costs about two bytes.
type backlog struct {
	head  run           // the first run; empty only if the backlog is
	runs  []byte        // the runs between: distance from the end of the run before, and length, as uvarints
	tail  run           // the last run, unless head is
	last  queue.Address // the end of the last run in head and runs
	spent int           // bytes before runs that its array still holds
}

// run is the addresses from first up to end, without end.
type run struct{ first, end queue.Address }

func (r run) empty() bool { return r.first == r.end }

func (b *backlog) empty() bool { return b.head.empty() }

// push appends an address that is greater than all before.
func (b *backlog) push(a queue.Address) {
	switch {
	case b.empty():
		b.head, b.last = run{a, a + 1}, a+1
	case b.tail.empty():
		b.tail = run{a, a + 1}
	case b.tail.end == a:
		b.tail.end++
	default:
		b.runs = binary.AppendUvarint(b.runs, uint64(b.tail.first-b.last))
		b.runs = binary.AppendUvarint(b.runs, uint64(b.tail.end-b.tail.first))
		b.last, b.tail = b.tail.end, run{a, a + 1}
	}
}

// skipTo removes the addresses below a.
func (b *backlog) skipTo(a queue.Address) {
	for !b.empty() && b.head.end <= a {
		b.nextRun()
	}
	if !b.empty() {
		b.head.first = max(b.head.first, a)
	}
	if b.spent > len(b.runs) {
		b.runs, b.spent = slices.Clone(b.runs), 0
	}
}

func (b *backlog) nextRun() {
	if len(b.runs) == 0 {
		b.head, b.last, b.tail = b.tail, b.tail.end, run{}
		return
	}
	gap, n := binary.Uvarint(b.runs)
	length, m := binary.Uvarint(b.runs[n:])
	b.runs, b.spent = b.runs[n+m:], b.spent+n+m
	first := b.head.end + queue.Address(gap)
	b.head = run{first, first + queue.Address(length)}
}

// span is how many addresses one read should cover, from the first of the backlog on: at most limit, and none beyond a
// gap that costs more to read than a read of its own.
func (b backlog) span(limit int) int {
	const maxGap = 16
	first, end := b.head.first, b.head.end
	for b.nextRun(); !b.empty() && b.head.first-end <= maxGap && int(end-first) < limit; b.nextRun() {
		end = b.head.end
	}
	return min(int(end-first), limit)
}
