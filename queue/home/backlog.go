package home

import (
	"encoding/binary"
	"slices"

	"github.com/tierq/tierq/queue"
)

const (
	// maxBacklogBytes bounds the addresses in a group's backlogs, and apart from them their keys, at flowBytes each.
	maxBacklogBytes = 8 << 20
	flowBytes       = 256
	// entryBytes is about what a tracked message costs.
	entryBytes = 256
)

// backlog is a queue of addresses in little memory: a run of consecutive addresses costs about two bytes.
type backlog struct {
	head  run           // the first run; empty only if the backlog is
	runs  []byte        // the runs between: distance from the end of the run before as a varint, length as a uvarint
	tail  run           // the last run, unless head is
	last  queue.Address // the end of the last run in head and runs
	spent int           // bytes before runs that its array still holds
	size  int           // addresses
}

// run is the addresses from first up to end, without end.
type run struct{ first, end queue.Address }

func (r run) empty() bool { return r.first == r.end }

func (b *backlog) empty() bool { return b == nil || b.head.empty() }

func (b *backlog) count() int {
	if b == nil {
		return 0
	}
	return b.size
}

func (b *backlog) push(a queue.Address) {
	switch b.size++; {
	case b.empty():
		b.head, b.last = run{a, a + 1}, a+1
	case b.tail.empty():
		b.tail = run{a, a + 1}
	case b.tail.end == a:
		b.tail.end++
	default:
		b.runs = binary.AppendVarint(b.runs, int64(b.tail.first-b.last))
		b.runs = binary.AppendUvarint(b.runs, uint64(b.tail.end-b.tail.first))
		b.last, b.tail = b.tail.end, run{a, a + 1}
	}
}

// peek appends the first n addresses.
func (b backlog) peek(to []queue.Address, n int) []queue.Address {
	for ; n > 0 && !b.empty(); n-- {
		to = append(to, b.head.first)
		b.skipOne()
	}
	return to
}

// skip removes the first n addresses.
func (b *backlog) skip(n int) {
	for ; n > 0 && !b.empty(); n-- {
		b.skipOne()
	}
	if b.spent > len(b.runs) {
		b.runs, b.spent = slices.Clone(b.runs), 0
	}
}

func (b *backlog) skipOne() {
	if b.head.first, b.size = b.head.first+1, b.size-1; b.head.empty() {
		b.nextRun()
	}
}

// least needs a backlog that is not empty.
func (b backlog) least() queue.Address {
	least := b.head.first
	for ; !b.empty(); b.nextRun() {
		least = min(least, b.head.first)
	}
	return least
}

func (b *backlog) nextRun() {
	if len(b.runs) == 0 {
		b.head, b.last, b.tail = b.tail, b.tail.end, run{}
		return
	}
	gap, n := binary.Varint(b.runs)
	length, m := binary.Uvarint(b.runs[n:])
	b.runs, b.spent = b.runs[n+m:], b.spent+n+m
	first := b.head.end + queue.Address(gap)
	b.head = run{first, first + queue.Address(length)}
}

// backlogs counts the memory of a ledger's backlogs. A backlog that it manages is nil while it is empty.
type backlogs struct {
	lists int
	bytes int // of their runs
}

func (s *backlogs) push(b **backlog, a queue.Address) {
	if *b == nil {
		*b, s.lists = &backlog{}, s.lists+1
	}
	before := len((*b).runs)
	(*b).push(a)
	s.bytes += len((*b).runs) - before
}

func (s *backlogs) skip(b **backlog, n int) {
	before := len((*b).runs)
	(*b).skip(n)
	if s.bytes += len((*b).runs) - before; (*b).empty() {
		s.clear(b)
	}
}

func (s *backlogs) clear(b **backlog) {
	if *b != nil {
		s.lists, s.bytes, *b = s.lists-1, s.bytes-len((*b).runs), nil
	}
}

// weight is the memory, counted in tracked messages.
func (s *backlogs) weight() int { return (s.bytes + s.lists*flowBytes) / entryBytes }
