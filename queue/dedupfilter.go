package queue

import (
	"cmp"
	"math/bits"
	"runtime"
	"sync/atomic"

	"github.com/tierq/tierq/queue/store"
)

// dedupFilterAfter is how many dedup ids a shard looks up before it builds a filter, and half of the least capacity.
var dedupFilterAfter = 4096 // tests lower it

const (
	// bloomIDsPerWord gives a full filter 13 bits for each id. About 1 % of its answers are then false positives.
	bloomIDsPerWord = 5
	// maxBloomBytes bounds one Bloom filter. Beyond its capacity it gives more false positives.
	maxBloomBytes = 16 << 20
	// allBloomBytes is the default of Options.DedupFilterBytes.
	allBloomBytes = 64 << 20
	// scanPerLookup is about how many stored ids a filter under construction reads for each id that is looked up.
	scanPerLookup = 4
)

// bloomBytes is the memory of all Bloom filters that the garbage collector has not freed.
var bloomBytes atomic.Int64

// dedupFilter spares the read of the store for most dedup ids that are new. It decides nothing: an id that is stored
// always passes. The zero value lets every id pass.
//
// A Bloom filter cannot forget, so a full one is replaced. The next one reads the stored ids in order of hash, a few
// in each Enqueue, and answers for the hashes that it has passed.
//
// A store read for each id would cost more than the publish. The filter takes up to 3.2 bytes an id.
type dedupFilter struct {
	whole, next *bloom
	scanned     uint64 // next has the stored ids whose hash begins below
	lookups     int    // since the last step
}

// bloom is a Bloom filter that keeps the bits of one id in one word.
type bloom struct {
	words                    []uint64
	capacity, added, removed int
}

// newBloom returns nil if the process has no memory left for it.
func newBloom(capacity int, allBytes int64) *bloom {
	size := int64(min(8*(1+capacity/bloomIDsPerWord), maxBloomBytes))
	if bloomBytes.Add(size) > allBytes {
		bloomBytes.Add(-size)
		return nil
	}
	b := &bloom{words: make([]uint64, size/8), capacity: capacity}
	runtime.AddCleanup(b, func(size int64) { bloomBytes.Add(-size) }, size)
	return b
}

func (b *bloom) place(h dedupHash) (word *uint64, mask uint64) {
	i, _ := bits.Mul64(be.Uint64(h[:]), uint64(len(b.words)))
	for _, bit := range h[8:13] {
		mask |= 1 << (bit % 64)
	}
	return &b.words[i], mask
}

func (b *bloom) add(h dedupHash) {
	word, mask := b.place(h)
	*word |= mask
	b.added++
}

// of returns the Bloom filter that answers for an id, or nil.
func (f *dedupFilter) of(h dedupHash) *bloom {
	if f.next != nil && be.Uint64(h[:]) < f.scanned {
		return f.next
	}
	return f.whole
}

// mayHave is false only for an id that is not stored.
func (f *dedupFilter) mayHave(h dedupHash) bool {
	f.lookups++
	b := f.of(h)
	if b == nil {
		return true
	}
	word, mask := b.place(h)
	return *word&mask == mask
}

// add takes an id that is being stored.
func (f *dedupFilter) add(h dedupHash) {
	b := f.of(h)
	if b != nil {
		b.add(h)
	}
	if f.whole != nil && b != f.whole { // The scan may start again.
		f.whole.add(h)
	}
}

// remove takes an id that is being forgotten. The filter is freed with its last id, also if it is half built.
func (f *dedupFilter) remove(h dedupHash) {
	if f.next != nil && f.of(h) == f.next {
		f.next.removed++
	}
	if f.whole != nil {
		f.whole.removed++
	}
	if b := cmp.Or(f.whole, f.next); b != nil && b.removed >= b.added {
		*f = dedupFilter{}
	}
}

// step goes on with the construction, or begins one. r must hold every id that was added and not removed.
func (f *dedupFilter) step(r store.Reader, allBytes int64) {
	switch next, whole := f.next, f.whole; {
	case next != nil && next.added > next.capacity: // There are more ids than expected, in the part that it has read.
		f.begin(min(uint64(next.added)*(^uint64(0)/max(f.scanned, 1<<48)), 1<<30), allBytes)
	case next != nil:
	case whole != nil && whole.added > whole.capacity:
		f.begin(uint64(whole.added-whole.removed), allBytes)
	case whole == nil && f.lookups < dedupFilterAfter:
		return
	case whole == nil:
		f.begin(0, allBytes)
	}
	if f.next != nil && f.lookups > 0 {
		f.scan(r, scanPerLookup*f.lookups)
	}
	f.lookups = 0
}

// begin starts a filter for twice so many ids. Without memory for it, the full filter makes room for a later try.
func (f *dedupFilter) begin(ids uint64, allBytes int64) {
	if f.next, f.scanned = newBloom(2*max(int(ids), dedupFilterAfter), allBytes), 0; f.next == nil {
		f.whole = nil
	}
}

// scan reads at most so many ids, and only as far as they should reach: it also walks over deleted keys.
func (f *dedupFilter) scan(r store.Reader, ids int) {
	end, isLast := bits.Add64(f.scanned, ^uint64(0)/uint64(1+f.next.capacity/2/ids), 1)
	upper := appendKey1(nil, kindDedup, end)
	if isLast != 0 {
		upper = []byte{kindDedup + 1}
	}
	it := openIter(r, appendKey1(nil, kindDedup, f.scanned), upper)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		h := dedupHash(it.Key()[1:])
		if ids--; ids < 0 {
			f.scanned = be.Uint64(h[:])
			return
		}
		f.next.add(h)
	}
	check(it.Err())
	if f.scanned = end; isLast != 0 {
		f.whole, f.next = f.next, nil
	}
}
