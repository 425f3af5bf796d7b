package queue

import (
	"bytes"
	"cmp"
	"slices"
)

// Search asks for stored messages in address order. A message must meet every condition that is set.
type Search struct {
	From, To  Address // To 0: up to the last
	Filter    Filter
	AndFilter Filter // must match too
	Terms     []FilterTerm
	Text      []byte // a part of the body
	// The publish lies at or after Since, and before Until; 0: no bound.
	Since, Until Stamp
	// Unmatched asks only for the messages that are kept because no group's filter matches them.
	Unmatched bool
	// OrSkippedBy adds to those the messages that this group could recover because an earlier filter has skipped them.
	OrSkippedBy GroupID
	// In may be nil.
	In *InGroup
	// Limit and MaxBytes bound the messages that are returned; the last one may exceed MaxBytes.
	Limit, MaxBytes int
	// Count goes on behind those messages, and only counts.
	Count bool
	// WithHistory sets StoredMessage.History, which then counts towards MaxBytes.
	WithHistory bool
}

// Found is what one call of Search has met.
type Found struct {
	Messages  []StoredMessage
	Standings []Standing // by message, if the search names a group
	// Seen counts the messages that were compared with the conditions, and Matched those that meet them.
	Seen, Matched uint64
	Passed        int          // the bytes of the messages that were read and not returned
	Span          AddressRange // the stored addresses that the search covers, whatever its From
	Next          Address      // where to go on; 0 at the end
}

// One call of Search passes at most so many messages and bytes, and so takes about a millisecond.
const (
	maxSearchSteps = 2 << 10
	maxSearchBytes = 1 << 20
)

// Search is Browse for the messages that meet some conditions. A call may return no message and a Next. An error is of
// the store, or wraps ErrFormat.
func (s *QueueStateMachine) Search(q Search) (f Found, err error) {
	filter, err := q.Filter.Clauses()
	if err != nil {
		return f, err
	}
	also, err := q.AndFilter.Clauses()
	if err != nil {
		return f, err
	}
	defer recoverFault(&err)
	k := s.everything()
	defer k.close()
	defer s.shard.Scan()()
	x := searcher{Search: &q, filter: filter, also: also, stander: k.stander(q.In)}
	defer x.stander.close()
	w := k.wants()
	defer w.close()
	all := k.meta.Options.Mode == ModeLog || len(k.groups) == 0
	f.Span = k.span(&q)
	unmatched := unmatchedCursor(k.snap, &k.meta)
	defer unmatched.close()
	steps, size, from := 0, 0, max(q.From, f.Span.First)
	skipped, lastSkipped := k.recoverableBy(q.OrSkippedBy)
	if q.Unmatched && from > lastSkipped {
		from = firstUnmatched(k.snap, &k.meta, from)
	}
	for a, at := range storedFrom(k.snap, &k.meta, from) {
		if a > f.Span.Last {
			break
		}
		full := len(f.Messages) >= q.Limit || size >= q.MaxBytes
		if full && !q.Count || steps >= maxSearchSteps || f.Passed >= maxSearchBytes {
			f.Next = a
			break
		}
		value := at.value()
		steps, f.Passed = steps+1, f.Passed+len(value)
		if !unmatched.has(a) && (q.Unmatched && !skipped(a, value) || !all && a > k.kept && !w.any(a)) {
			continue
		}
		f.Seen++
		standing, matches := x.judge(a, value)
		if matches {
			f.Matched++
		}
		if !matches || full {
			continue
		}
		m, err := readMessage(a, at.prefix[0] == kindParked, value)
		check(err)
		k.meta.lengthen(&m)
		m.Unmatched = unmatched.has(a)
		if q.WithHistory {
			m.History = wholeHistory(k.snap, &k.meta.history, a, cmp.Or(q.In, &InGroup{}).ID)
		}
		f.Messages, f.Passed, size = append(f.Messages, m), f.Passed-len(value), size+m.Bytes()+len(m.History)
		if q.In != nil {
			f.Standings = append(f.Standings, standing)
		}
	}
	return f, nil
}

// recoverableBy returns a test for the messages that a group could recover as copies, and an address above which there
// is none.
func (k *housekeeper) recoverableBy(id GroupID) (skipped func(a Address, value []byte) bool, last Address) {
	at := slices.IndexFunc(k.groups, func(g *group) bool { return g.id == id })
	if at < 0 {
		return func(Address, []byte) bool { return false }, 0
	}
	history := loadFilterHistory(k.snap, id)
	var message candidate
	return func(a Address, value []byte) bool {
		if a > history.last() {
			return false
		}
		message.read(value)
		return history.mayRecover(k.snap, &k.meta, k.groups[at], a, &message)
	}, history.last()
}

// span finds the addresses between which a search may find something. Stamps rise with addresses.
func (v *view) span(q *Search) AddressRange {
	since := func(at Stamp) Address {
		return min(firstSince(v.snap, &v.meta, kindMessage, v.meta.Line, at),
			firstSince(v.snap, &v.meta, kindParked, 0, at))
	}
	r := AddressRange{First: min(v.meta.Line+1, firstOf(v.snap, &v.meta, kindParked, 1)), Last: v.meta.Last}
	if q.Since != 0 {
		r.First = max(r.First, since(q.Since))
	}
	if q.Until != 0 {
		r.Last = since(q.Until) - 1
	}
	if q.To != 0 {
		r.Last = min(r.Last, q.To)
	}
	return r
}

// searcher is one Search at work.
type searcher struct {
	*Search
	filter, also FilterClauses
	stander      *stander // nil without a group
	message      candidate
}

// judge says whether a message meets the conditions. Addresses must rise from call to call.
func (x *searcher) judge(a Address, value []byte) (Standing, bool) {
	m := &x.message
	m.read(value)
	if !x.filter.match(m) || !x.also.match(m) || !holdAll(x.Terms, m) || !bytes.Contains(m.body, x.Text) {
		return Standing{}, false
	}
	if x.stander == nil {
		return Standing{}, true
	}
	return x.stander.judge(a, m)
}
