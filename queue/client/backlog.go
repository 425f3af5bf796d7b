package client

import (
	"slices"
	"sync"
	"time"
)

// backlog is the messages of a consumer that wait for a handler, in the order in which they came. With
// key order, a message enters that order only when it has its key's turn.
type backlog struct {
	mu      sync.Mutex
	some    sync.Cond
	jobs    []*job
	head    int
	turns   turns
	stopped bool // no handler starts any more
}

func newBacklog() *backlog {
	b := &backlog{}
	b.some.L = &b.mu
	return b
}

// push adds a message, and reports whether that message may be the one that has waited longest.
func (b *backlog) push(j *job) (first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.turns.take(j) {
		return true
	}
	b.pushLocked(j)
	return len(b.jobs)-b.head == 1
}

func (b *backlog) pushLocked(j *job) {
	b.jobs = append(b.jobs, j)
	b.some.Signal()
}

// pass ends the turn of a message whose settle is answered. It returns the later messages of the key that must not
// run, because j was not acked.
func (b *backlog) pass(j *job, acked bool, now time.Time) (later []*job) {
	if !j.ordered {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !acked {
		later = b.turns.followers(j)
	}
	if next := b.turns.pass(j); next != nil {
		next.came = now
		next.finished = (acked || j.ackedLate) && next.Address == j.Address && next.Round == j.Round
		b.pushLocked(next)
	}
	return later
}

// passEarly gives j's turn to the next message of its key batch, if that message waits. A message that has come again
// does not belong to the batch.
func (b *backlog) passEarly(j *job, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	line := b.turns.lines[j.key]
	if len(line) == 0 || line[0].Address <= j.Address {
		return
	}
	if j.batch == nil {
		j.batch = new(keyBatch)
	}
	j.batch.unanswered.Add(1)
	j.passed, line[0].batch = true, j.batch
	for _, next := range line[:min(2, len(line))] { // A line that moves has not waited too long.
		next.came = now
	}
	b.pushLocked(b.turns.pass(j))
}

// takeFollowers takes out the later messages of j's key. The turn stays with j.
func (b *backlog) takeFollowers(j *job) []*job {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.turns.followers(j)
}

// pop waits for the next message; nil: no handler starts any more.
func (b *backlog) pop() *job {
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.stopped && b.head == len(b.jobs) {
		b.some.Wait()
	}
	if b.stopped {
		return nil
	}
	return b.popLocked()
}

func (b *backlog) popLocked() *job {
	j := b.jobs[b.head]
	b.jobs[b.head] = nil
	b.head++
	if b.head > len(b.jobs)/2 { // also when messages always wait, what has gone takes no room for long
		n := copy(b.jobs, b.jobs[b.head:])
		clear(b.jobs[n:])
		b.jobs, b.head = b.jobs[:n], 0
	}
	return j
}

// stop ends every pop.
func (b *backlog) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	b.some.Broadcast()
}

// takeUntil takes out what came at t or before, and the later messages of the same keys.
func (b *backlog) takeUntil(t time.Time) []*job {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.takeLocked(func(j *job) bool { return !j.came.After(t) })
}

// rest takes out everything.
func (b *backlog) rest() []*job {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.takeLocked(func(*job) bool { return true })
}

// takeAll takes out the messages that match, wherever they wait. The messages of one key must all match, or none.
func (b *backlog) takeAll(match func(*job) bool) []*job {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []*job
	kept := slices.DeleteFunc(b.jobs[b.head:], func(j *job) bool {
		if !match(j) {
			return false
		}
		if out = append(out, j); j.ordered {
			out = append(out, b.turns.abandon(j)...)
		}
		return true
	})
	b.jobs = b.jobs[:b.head+len(kept)]
	return append(out, b.turns.takeLines(match)...)
}

func (b *backlog) takeLocked(due func(*job) bool) []*job {
	out := b.turns.takeLines(due)
	for b.head < len(b.jobs) && due(b.jobs[b.head]) {
		j := b.popLocked()
		out = append(append(out, j), b.turns.abandon(j)...)
	}
	return out
}

// oldest is when the message came that has waited longest; false: none waits.
func (b *backlog) oldest() (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.turns.oldest()
	if b.head < len(b.jobs) && (first == nil || b.jobs[b.head].came.Before(first.came)) {
		first = b.jobs[b.head]
	}
	if first == nil {
		return time.Time{}, false
	}
	return first.came, true
}
