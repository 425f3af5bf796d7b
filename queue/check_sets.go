package queue

import (
	"hash/maphash"
	"math/bits"
	"sort"
)

// addressSet is a bitmap of addresses. A word holds 64 consecutive positions of one lane, under the first of them.
type addressSet map[Address]uint64

func wordOf(a Address) (first Address, bit uint) {
	bit = uint(a / lanes % 64)
	return a - Address(bit)*lanes, bit
}

func (s addressSet) add(a Address) {
	word, bit := wordOf(a)
	s[word] |= 1 << bit
}

func (s addressSet) has(a Address) bool {
	word, bit := wordOf(a)
	return s[word]>>bit&1 != 0
}

// lacks returns the least position of a range that the set does not hold.
func (s addressSet) lacks(r laneRange) (Address, bool) {
	for a := r.first; a <= r.last; {
		word, bit := wordOf(a)
		held := bits.TrailingZeros64(^(s[word] >> bit))
		if held == 0 {
			return a, true
		}
		a += Address(held) * lanes
	}
	return 0, false
}

// rangesFrom leaves out those of a lane's ordered ranges that end below a.
func rangesFrom(list []laneRange, a Address) []laneRange {
	return list[sort.Search(len(list), func(i int) bool { return list[i].last >= a }):]
}

// covered says whether one of a lane's ordered ranges holds a.
func covered(list []laneRange, a Address) bool {
	list = rangesFrom(list, a)
	return len(list) > 0 && list[0].first <= a
}

// gaps yields the parts of span that a lane's ordered ranges do not hold. span.last may be an address of any lane, and
// then the end of the last gap is too.
func gaps(list []laneRange, span laneRange) func(yield func(laneRange) bool) {
	return func(yield func(laneRange) bool) {
		next := span.first
		for _, r := range rangesFrom(list, next) {
			if r.first > span.last {
				break
			}
			if r.first > next && !yield(laneRange{next, r.first - lanes}) {
				return
			}
			next = r.last + lanes
		}
		if next <= span.last {
			yield(laneRange{next, span.last})
		}
	}
}

// keySum stands for a set of keys in constant memory, whatever their order. Two different sets have the same sum with
// a chance of 2^-64. Sums are comparable within one process only.
type keySum struct{ n, hash uint64 }

var keySumSeed = maphash.MakeSeed()

func (s *keySum) add(key []byte) {
	s.n++
	s.hash += maphash.Bytes(keySumSeed, key)
}
