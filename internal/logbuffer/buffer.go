// Package logbuffer keeps a slow or blocked output, such as a full pipe, from blocking the program that logs to it.
//
// A goroutine writes the lines in order, and exists only while lines wait. The caller waits briefly for its line, so
// an output that works has the line before a crash that follows. Lines that find no room are dropped and counted.
package logbuffer

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"time"
)

const (
	// MaxBytes bounds the waiting lines of each Kind.
	MaxBytes = 4 << 20
	// syncPatience bounds the wait of Sync.
	syncPatience = 2 * time.Second
)

// Kind sorts lines. Each kind has its own room and allowance, so that a flood of one kind costs the others nothing.
type Kind int

// The kinds of lines.
const (
	Other Kind = iota
	Error      // level error and above
	Trail      // records of admin acts
	kinds
)

func (k Kind) String() string { return [kinds]string{"other", "error", "trail"}[k] }

// Counts are numbers of lines, by Kind.
type Counts [kinds]uint64

// ErrBlocked is the error of a Sync that has given up.
var ErrBlocked = errors.New("the log's output takes no lines")

// Buffer is an io.Writer whose every Write is one line. It is safe for concurrent use, and needs no Close.
type Buffer struct {
	out    io.Writer
	notice func(lost Counts) []byte // nil: the output is not told of losses

	mu         sync.Mutex
	lines      []*line   // oldest first; the first one is being written
	writeBegan time.Time // of the first line
	idle       chan struct{}
	bytes      [kinds]int
	allowances [kinds]allowance
	waiting    Counts
	dropped    Counts
	untold     Counts // dropped, and in no notice that the output has taken
	noticeDue  bool   // a notice is among the lines
}

type line struct {
	kind     Kind
	text     []byte
	isNotice bool // the text is made when the line's turn comes
	done     chan struct{}
}

// New returns a Buffer for plain text.
func New(out io.Writer) *Buffer { return &Buffer{out: out} }

// Write queues a copy of text as a line of the kind Other. It never fails.
func (b *Buffer) Write(text []byte) (int, error) {
	b.put(Other, text)
	return len(text), nil
}

// put queues or drops a line, and waits for the write as long as the kind's allowance lasts.
func (b *Buffer) put(kind Kind, text []byte) {
	done, patience := b.enqueue(kind, text)
	if patience <= 0 {
		return
	}
	began := time.Now()
	await(done, patience)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allowances[kind].spend(time.Since(began))
}

func (b *Buffer) enqueue(kind Kind, text []byte) (done <-chan struct{}, patience time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A line above the limit passes if it is alone, or an output that works would never get it.
	if b.waiting[kind] > 0 && b.bytes[kind]+len(text) > MaxBytes {
		b.dropLocked(kind)
		return nil, 0
	}
	l, now := &line{kind: kind, text: bytes.Clone(text), done: make(chan struct{})}, time.Now()
	b.bytes[kind] += len(text)
	b.waiting[kind]++
	if b.lines = append(b.lines, l); len(b.lines) == 1 {
		b.writeBegan, b.idle = now, make(chan struct{})
		go b.drain()
	}
	if now.Sub(b.writeBegan) >= maxWait {
		return nil, 0 // The output is blocked.
	}
	return l.done, b.allowances[kind].left(now)
}

func (b *Buffer) dropLocked(kind Kind) {
	b.dropped[kind]++
	b.untold[kind]++
}

// drain writes lines until none waits.
func (b *Buffer) drain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.lines) > 0 {
		l, told := b.lines[0], b.untold
		b.writeBegan = time.Now()
		b.mu.Unlock()
		if l.isNotice {
			l.text = b.notice(told)
		}
		_, err := b.out.Write(l.text)
		b.mu.Lock()
		b.lines[0], b.lines = nil, b.lines[1:]
		if l.isNotice {
			b.endNoticeLocked(told, err)
		} else {
			b.endLineLocked(l, err)
		}
		// The notice takes the place of the gap: behind the lines that had found room.
		if err == nil && b.notice != nil && !b.noticeDue && b.untold != (Counts{}) {
			b.noticeDue, b.lines = true, append(b.lines, &line{isNotice: true})
		}
	}
	b.lines = nil
	close(b.idle)
}

func (b *Buffer) endLineLocked(l *line, err error) {
	b.bytes[l.kind] -= len(l.text)
	b.waiting[l.kind]--
	if err != nil {
		b.dropLocked(l.kind)
	}
	close(l.done)
}

func (b *Buffer) endNoticeLocked(told Counts, err error) {
	if b.noticeDue = false; err == nil {
		for kind, n := range told {
			b.untold[kind] -= n
		}
	}
}

// Sync waits until no line waits, for 2 s at most. The time for which the output has already been blocked counts
// towards the 2 s. After ErrBlocked the lines wait on.
func (b *Buffer) Sync() error {
	b.mu.Lock()
	empty, idle, patience := len(b.lines) == 0, b.idle, syncPatience-time.Since(b.writeBegan)
	b.mu.Unlock()
	if empty || await(idle, patience) {
		return nil
	}
	return ErrBlocked
}

// Stats returns the lines that wait now, and the lines that have found no room or whose write has failed.
func (b *Buffer) Stats() (waiting, dropped Counts) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting, b.dropped
}

func await(done <-chan struct{}, patience time.Duration) bool {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
