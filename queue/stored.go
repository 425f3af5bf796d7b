package queue

import "github.com/tierq/tierq/queue/store"

// storedFrom walks the messages in place and the parked ones together, in address order from an address on. The cursor
// stands on the message.
func storedFrom(r store.Reader, m *metaValue, from Address) func(func(Address, *keyCursor) bool) {
	return func(yield func(Address, *keyCursor) bool) {
		inPlace := keyCursor{r: r, prefix: []byte{kindMessage}, some: true}
		parked := keyCursor{r: r, prefix: []byte{kindParked}, some: m.Counters.Parked > 0}
		defer inPlace.close()
		defer parked.close()
		for a := max(from, 1); a <= m.Last; {
			at := &parked
			if inPlace.has(max(a, m.Line+1)) && a > m.Line {
				at = &inPlace
			} else if !parked.has(a) {
				a = nextKey(&inPlace, &parked)
				continue
			}
			if !yield(a, at) {
				return
			}
			a++
		}
	}
}

// Search asks for stored messages from an address on.
type Search struct {
	From   Address
	Filter Filter
	// Limit and MaxBytes bound the messages that are returned; the last one may exceed MaxBytes.
	Limit, MaxBytes int
	// Count goes on behind those messages, and only counts.
	Count bool
}

// Found is what one call of Search has met.
type Found struct {
	Messages []StoredMessage
	// Seen counts the messages that were compared with the filter, and Matched those that it matches.
	Seen, Matched uint64
	Next          Address // where to go on; 0 at the end
}

// Search is Browse for the messages that a filter matches. An error is of the store, or wraps ErrFormat.
func (s *QueueStateMachine) Search(q Search) (f Found, err error) {
	filter, err := q.Filter.Clauses()
	if err != nil {
		return f, err
	}
	defer recoverFault(&err)
	k := s.everything()
	defer k.close()
	w := k.wants()
	defer w.close()
	all := k.meta.Options.Mode == ModeLog || len(k.groups) == 0
	var c candidate
	steps, size, passed := 0, 0, 0
	for a, at := range storedFrom(k.snap, &k.meta, q.From) {
		full := len(f.Messages) >= q.Limit || size >= q.MaxBytes
		if steps++; full && !q.Count || steps > maxListSteps || passed >= maxReadBytes {
			f.Next = a
			break
		}
		if !all && a > k.kept && !w.any(a) {
			continue
		}
		value := at.value()
		if f.Seen++; filter != nil {
			c.read(value)
		}
		matches := filter.match(&c)
		if matches {
			f.Matched++
		}
		if !matches || full {
			passed += len(value)
			continue
		}
		m, err := readMessage(a, at.prefix[0] == kindParked, value)
		check(err)
		k.meta.lengthen(&m)
		f.Messages, size = append(f.Messages, m), size+m.Bytes()
	}
	return f, nil
}
