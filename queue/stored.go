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
