package queue

// maxSpans bounds the ranges of a spanSet. Part of the format.
const maxSpans = 16

// spanSet covers a set of addresses with a few ranges, and may cover more than was added. Copies share no memory.
//
// The ranges ascend, and more than 64 addresses lie between two of them.
type spanSet struct {
	list [maxSpans + 1]AddressRange // the last place is used only within add
	n    int
}

func (s *spanSet) spans() []AddressRange { return s.list[:s.n] }

func (s *spanSet) empty() bool { return s.n == 0 }

// add covers first..last. With too many ranges, the lowest pair with the least gap becomes one range.
func (s *spanSet) add(first, last Address) {
	if first > last {
		return
	}
	end := s.n
	for end > 0 && s.list[end-1].First > last+lanes+1 {
		end--
	}
	begin := end
	for begin > 0 && s.list[begin-1].Last+lanes+1 >= first {
		begin--
	}
	if begin < end {
		first, last = min(first, s.list[begin].First), max(last, s.list[end-1].Last)
	}
	s.replace(begin, end, AddressRange{first, last})
	if s.n <= maxSpans {
		return
	}
	gap, least := func(i int) Address { return s.list[i+1].First - s.list[i].Last }, 0
	for i := range maxSpans {
		if gap(i) < gap(least) {
			least = i
		}
	}
	s.replace(least, least+2, AddressRange{s.list[least].First, s.list[least+1].Last})
}

// replace puts one range in the place of list[begin:end].
func (s *spanSet) replace(begin, end int, r AddressRange) {
	s.n = begin + 1 + copy(s.list[begin+1:], s.list[end:s.n])
	s.list[begin] = r
}

// take removes and returns the part at or below an address.
func (s *spanSet) take(to Address) (taken spanSet) {
	var rest spanSet
	for _, r := range s.spans() {
		taken.add(r.First, min(r.Last, to))
		rest.add(max(r.First, to+1), r.Last)
	}
	*s = rest
	return taken
}

func (s *spanSet) encode(dst []byte) []byte {
	dst = putUint(dst, uint64(s.n))
	var before Address
	for _, r := range s.spans() {
		dst = putUint(putUint(dst, uint64(r.First-before)), uint64(r.Last-r.First))
		before = r.Last
	}
	return dst
}

func (s *spanSet) decode(r *valueReader) {
	*s = spanSet{}
	n := r.uint()
	var before Address
	for ; n > 0 && !r.bad; n-- {
		gap, length := Address(r.uint()), Address(r.uint())
		tooNear := gap == 0 || s.n > 0 && gap <= lanes+1
		if s.n == maxSpans || tooNear || max(gap, length, before+gap+length) > MaxAddress {
			r.fail()
			return
		}
		s.add(before+gap, before+gap+length)
		before += gap + length
	}
}
