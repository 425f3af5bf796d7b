package health

// pairSet is a set of ordered pairs of a fleet's hosts. The zero value is empty, and takes no pair.
type pairSet struct {
	place map[uint64]int // of each host, from 0; never changed
	bits  []uint64       // nil while the set is empty
}

// index numbers a pair by the places of its hosts.
func (s *pairSet) index(from, to int) int { return from*len(s.place) + to }

// add adds a pair by the places of its hosts.
func (s *pairSet) add(from, to int) {
	n := len(s.place)
	if s.bits == nil {
		s.bits = make([]uint64, (n*n+63)/64)
	}
	i := s.index(from, to)
	s.bits[i/64] |= 1 << (i % 64)
}

// hasAt looks a pair up by the places of its hosts.
func (s *pairSet) hasAt(from, to int) bool {
	i := s.index(from, to)
	return s.bits != nil && s.bits[i/64]&(1<<(i%64)) != 0
}

// has looks a pair up by the ids of its hosts.
func (s *pairSet) has(from, to uint64) bool {
	if s.bits == nil {
		return false
	}
	a, knowsFrom := s.place[from]
	b, knowsTo := s.place[to]
	return knowsFrom && knowsTo && s.hasAt(a, b)
}
