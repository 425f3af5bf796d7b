package history

import "unsafe"

// subject holds the five series of a key. Each has steps values.
type subject struct {
	key                             Key
	steps                           int
	in, out, again, waiting, oldest runs
}

// subjectBytes covers a subject, whose size is one of the allocator's classes, and its pointer in Store.subjects with
// that slice's rounding.
const subjectBytes = int(unsafe.Sizeof(subject{})) + 16

// add appends a sample n times, and drops the steps that become older than an hour. n is at most Steps.
func (s *subject) add(v Sample, n int) {
	if n == 0 {
		return
	}
	old := max(s.steps+n-Steps, 0)
	s.steps += n - old
	s.in = s.in.drop(old).push(v.InPerSecond, n).fit()
	s.out = s.out.drop(old).push(v.OutPerSecond, n).fit()
	s.again = s.again.drop(old).push(v.AgainPerSecond, n).fit()
	s.waiting = s.waiting.drop(old).push(v.Waiting, n).fit()
	s.oldest = s.oldest.drop(old).push(v.OldestAgeSeconds, n).fit()
}

func (s *subject) bytes() int {
	return subjectBytes + s.in.bytes() + s.out.bytes() + s.again.bytes() + s.waiting.bytes() + s.oldest.bytes()
}
