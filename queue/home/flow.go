package home

import (
	"container/heap"
	"hash/maphash"

	"github.com/tierq/tierq/queue"
)

const (
	// recentLeases is how many of the last hand-outs tell which keys are noisy.
	recentLeases = 256
	// A key is noisy with more than one in noisyShare of the leases or of the recent hand-outs, and at least
	// noisyLeast.
	noisyShare = 10
	noisyLeast = 3
)

// flowKey is the hash of a message's key; 0: the message has none. Keys with equal hashes are served as one key.
type flowKey uint64

var flowSeed = maphash.MakeSeed()

func flowKeyOf(key []byte) flowKey {
	if len(key) == 0 {
		return 0
	}
	return flowKey(max(maphash.Bytes(flowSeed, key), 1))
}

// flow is one key of a fair group, while the key has leases, recent hand-outs, or messages that were set aside.
type flow struct {
	key    flowKey
	out    int    // live leases
	recent int    // among the last recentLeases hand-outs
	turn   uint64 // the number of its last hand-out
	aside  *aside // nil: nothing was set aside
}

// aside is the ready messages of a noisy key.
type aside struct {
	entries entryHeap // tracked, by address
	rest    backlog   // not tracked
	slot    int       // in flows.noisy
}

func byAddress(a, b *entry) bool { return a.address < b.address }

// flows is what a fair group knows of its keys.
type flows struct {
	byKey  map[flowKey]*flow
	recent [recentLeases]*flow // a ring, by the number of the hand-out; nil: a message without key
	turn   uint64              // hand-outs so far
	noisy  noisyHeap           // the flows that have set messages aside
	bytes  int                 // of their backlogs
	passed int                 // hand-outs of quiet keys while noisy ones waited, since the last of a noisy one
	picked *entry              // the last pick among the noisy keys

	barren bool          // the last page of the scan had no message of a quiet key
	newest queue.Address // the read of the newest messages goes on here
}

// isNoisy says whether a flow's messages go behind the others. A key stays noisy until its backlog is gone.
func (s *flows) isNoisy(f *flow, leased int) bool {
	large := func(n, of int) bool { return n >= noisyLeast && n*noisyShare > of }
	return f != nil && (f.aside != nil || large(f.out, leased) || large(f.recent, int(min(s.turn, recentLeases))))
}

// begin counts a new lease.
func (s *flows) begin(e *entry) {
	var f *flow
	if s.turn++; e.flow != 0 {
		if f = s.byKey[e.flow]; f == nil {
			f = &flow{key: e.flow}
			s.byKey[f.key] = f
		}
		f.out, f.recent, f.turn = f.out+1, f.recent+1, s.turn
		s.changed(f)
	}
	slot := &s.recent[s.turn%recentLeases]
	if old := *slot; old != nil {
		old.recent--
		s.changed(old)
	}
	*slot = f
	if s.passed++; e == s.picked || len(s.noisy) == 0 {
		s.passed = 0
	}
}

// end counts a lease that is over.
func (s *flows) end(e *entry) {
	if e.flow != 0 {
		f := s.byKey[e.flow]
		f.out--
		s.changed(f)
	}
}

// asideOf returns the place for a flow's messages. The caller puts one there.
func (s *flows) asideOf(f *flow) *aside {
	if f.aside == nil {
		f.aside = &aside{entries: entryHeap{less: byAddress, place: placeAside}}
		heap.Push(&s.noisy, f)
	}
	return f.aside
}

// changed puts a flow where it belongs now.
func (s *flows) changed(f *flow) {
	switch a := f.aside; {
	case a == nil:
	case a.entries.peek() == nil && a.rest.empty():
		heap.Remove(&s.noisy, a.slot)
		f.aside = nil
	default:
		heap.Fix(&s.noisy, a.slot)
	}
	if f.aside == nil && f.out == 0 && f.recent == 0 {
		delete(s.byKey, f.key)
	}
}

// noisyHeap orders flows by their leases, then by their last hand-out. It implements heap.Interface.
type noisyHeap []*flow

func (h noisyHeap) Len() int { return len(h) }

func (h noisyHeap) Less(i, j int) bool {
	return h[i].out < h[j].out || h[i].out == h[j].out && h[i].turn < h[j].turn
}

func (h noisyHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].aside.slot, h[j].aside.slot = i, j
}

func (h *noisyHeap) Push(x any) {
	f := x.(*flow)
	f.aside.slot, *h = len(*h), append(*h, f)
}

func (h *noisyHeap) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return f
}
