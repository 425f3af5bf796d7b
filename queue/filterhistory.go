package queue

import "github.com/tierq/tierq/queue/store"

// A group's finished ranges do not say whether a message was acked or skipped. From LevelEnds on, a group therefore
// remembers its earlier filters, each with the last address that it held for. Judging a stored message again by the
// filter of its address tells whether the group has skipped it, and costs publishes and the sift no write.

const (
	formerFilterFormat = 1
	// maxFormerFilters bounds the history of a group. Part of the format.
	maxFormerFilters = 32
)

// formerFilter held for the messages above the previous entry of the history, and up to an address.
type formerFilter struct {
	to      Address // in the key
	known   bool    // false: the filters of these messages are forgotten
	filter  Filter
	clauses FilterClauses // not stored
}

func (f *formerFilter) encode(dst []byte) []byte {
	return putString(putBool(append(dst, formerFilterFormat), f.known), string(f.filter))
}

func (f *formerFilter) decode(b []byte) error {
	r, err := readValue("former filter", formerFilterFormat, b)
	if err != nil {
		return err
	}
	f.known, f.filter = r.bool(), Filter(r.string())
	if f.clauses, err = f.filter.Clauses(); err != nil || !f.known && f.filter != "" {
		r.fail()
	}
	return r.done("former filter")
}

// filterHistory is a group's earlier filters in the order of their addresses.
type filterHistory []formerFilter

func loadFilterHistory(r store.Reader, id GroupID) (h filterHistory) {
	low, high := appendKey1(nil, kindFormerFilter, uint64(id)), appendKey1(nil, kindFormerFilter, uint64(id)+1)
	eachKey(r, low, high, func(key, value []byte) {
		f := formerFilter{to: Address(lastU64(key))}
		check(f.decode(value))
		h = append(h, f)
	})
	return h
}

// at returns the earlier filter of an address. It returns false if that is forgotten, or the present filter holds.
func (h filterHistory) at(a Address) (FilterClauses, bool) {
	for i := range h {
		if a <= h[i].to {
			return h[i].clauses, h[i].known
		}
	}
	return nil, false
}

// last is the greatest address that an earlier filter held for, or 0.
func (h filterHistory) last() Address {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].to
}

// refused says whether a message is known to have failed the group's filter, or is going to fail it.
func (h filterHistory) refused(g *group, a Address, c *candidate) bool {
	filter, known := h.at(a)
	switch {
	case a <= g.start:
		return false
	case known:
	case a > g.sifted && g.sifts():
		filter = g.filterAt(a)
	case a > max(g.changedAt, h.last()):
		filter = g.present
	}
	return !g.matches(filter, c)
}

// filterHistories loads the history of each group once.
type filterHistories struct {
	r      store.Reader
	loaded map[GroupID]filterHistory
}

func (s *filterHistories) of(id GroupID) filterHistory {
	h, ok := s.loaded[id]
	if !ok {
		if h = loadFilterHistory(s.r, id); s.loaded == nil {
			s.loaded = map[GroupID]filterHistory{}
		}
		s.loaded[id] = h
	}
	return h
}

// rememberFilter adds the group's present filter to its history, just before that filter changes. It also removes the
// entries that cover no stored message, and forgets the oldest filters beyond maxFormerFilters.
func (t *tx) rememberFilter(g *group) {
	if t.meta.FormatLevel < LevelEnds {
		return
	}
	h := loadFilterHistory(t.r, g.id)
	if g.changedAt > h.last() { // The last change is older than the level.
		h = append(h, formerFilter{to: g.changedAt})
	}
	if t.meta.Last > h.last() {
		h = append(h, formerFilter{to: t.meta.Last, known: true, filter: g.config.Filter})
	}
	empty, oldest := max(t.earliest(), g.start), len(h)-maxFormerFilters
	for i, f := range h {
		key := appendGroupAddressKey(t.key[:0], kindFormerFilter, g.id, f.to)
		switch {
		case f.to <= empty || i < oldest:
			t.b.Delete(key)
		case i == oldest && i > 0:
			t.b.Set(key, new(formerFilter).encode(t.val[:0]))
		default:
			t.b.Set(key, f.encode(t.val[:0]))
		}
	}
}
