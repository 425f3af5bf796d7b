package home

import (
	"cmp"
	"slices"
	"time"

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

func flowKeyOf(key []byte) flowKey { return flowKey(queue.KeyHash(key)) }

// flow is one key of a fair group, while the key has leases, recent hand-outs, or messages that were set aside.
type flow struct {
	key    flowKey
	out    int      // live leases
	recent int      // among the last recentLeases hand-outs
	turn   uint64   // the number of its last hand-out
	asides []*aside // one for each level at which messages were set aside
}

// aside is the ready messages of a noisy or closed key at one level.
//
// A noisy key tracks one page, or as many messages as its limits allow. The rest goes into two backlogs: one for
// delayed messages that are due, and one for all others.
type aside struct {
	flow    *flow
	level   *level
	entries entryHeap // tracked, by address
	due     *backlog  // not tracked, and in the delayed index
	rest    *backlog  // the others that are not tracked
	dropped int       // in neither backlog: a rescan is due when the aside is empty

	closed  bool // in flows.closed until opensAt; else in level.noisy
	opensAt time.Duration
	slot    int
}

func (a *aside) index() *int { return &a.slot }

// listed counts the messages that are not tracked.
func (a *aside) listed() int { return a.due.count() + a.rest.count() }

// size counts the messages, tracked or not.
func (a *aside) size() int { return len(a.entries.items) + a.listed() + a.dropped }

// first is the address of the message that goes next.
func (a *aside) first() queue.Address {
	if e := a.entries.peek(); e != nil {
		return e.address
	}
	return cmp.Or(a.due, a.rest).head.first
}

func byAddress(a, b *entry) bool { return a.address < b.address }

// byLeases orders keys by their leases, then by their last hand-out.
func byLeases(a, b *aside) bool {
	return a.flow.out < b.flow.out || a.flow.out == b.flow.out && a.flow.turn < b.flow.turn
}

// flows is what a fair group knows of its keys.
type flows struct {
	byKey  map[flowKey]*flow
	recent [recentLeases]*flow // a ring, by the number of the hand-out; nil: a message without key
	turn   uint64              // hand-outs so far
	closed indexHeap[*aside]   // by opensAt
	passed int                 // hand-outs of quiet keys while noisy ones waited, since the last of a noisy one
	picked *entry              // the last pick among the noisy keys
}

func newFlows() *flows {
	return &flows{
		byKey:  map[flowKey]*flow{},
		closed: indexHeap[*aside]{less: func(a, b *aside) bool { return a.opensAt < b.opensAt }},
	}
}

// isNoisy says whether a flow's messages go behind the others. A key stays noisy until its backlog is gone.
func (s *flows) isNoisy(f *flow, leased int) bool {
	large := func(n, of int) bool { return n >= noisyLeast && n*noisyShare > of }
	return f != nil && (len(f.asides) > 0 || large(f.out, leased) || large(f.recent, int(min(s.turn, recentLeases))))
}

// leases counts the live leases of a key.
func (s *flows) leases(key flowKey) int {
	if f := s.byKey[key]; f != nil {
		return f.out
	}
	return 0
}

// of finds or makes the flow of a key. The caller gives it a reason to be there.
func (s *flows) of(key flowKey) *flow {
	f := s.byKey[key]
	if f == nil {
		f = &flow{key: key}
		s.byKey[key] = f
	}
	return f
}

// begin counts a new lease of a level.
func (s *flows) begin(e *entry, lv *level) {
	var f *flow
	if s.turn++; e.flow != 0 {
		f = s.of(e.flow)
		f.out, f.recent, f.turn = f.out+1, f.recent+1, s.turn
		s.changed(f)
	}
	slot := &s.recent[s.turn%recentLeases]
	if old := *slot; old != nil {
		old.recent--
		s.forgetIdle(old)
	}
	*slot = f
	if s.passed++; e == s.picked || lv.noisy.Len() == 0 {
		s.passed = 0
	}
}

// end counts a lease that is over. Its key may be open now.
func (s *flows) end(e *entry) {
	if e.flow == 0 {
		return
	}
	f := s.byKey[e.flow]
	f.out--
	s.changed(f)
	for _, a := range f.asides {
		s.open(a)
	}
}

// at returns what a flow has set aside at a level; nil if nothing.
func (f *flow) at(lv *level) *aside {
	for _, a := range f.asides {
		if a.level == lv {
			return a
		}
	}
	return nil
}

// find returns what a key has set aside at a level; nil if nothing. s may be nil.
func (s *flows) find(key flowKey, lv *level) *aside {
	if s == nil || s.byKey[key] == nil {
		return nil
	}
	return s.byKey[key].at(lv)
}

// asideOf returns the place for a key's messages at a level. The caller puts one there, or calls tend.
func (s *flows) asideOf(key flowKey, lv *level) *aside {
	f := s.of(key)
	a := f.at(lv)
	if a == nil {
		a = &aside{flow: f, level: lv, entries: entryHeap{less: byAddress, place: placeAside}}
		f.asides, lv.asides = append(f.asides, a), lv.asides+1
		lv.noisy.add(a)
	}
	return a
}

// close takes an open aside out of its level's turns until a time, or until a lease of its key ends.
func (s *flows) close(a *aside, until time.Duration) {
	a.level.noisy.remove(a)
	a.closed, a.opensAt = true, until
	s.closed.add(a)
}

// open gives an aside its turns back. The next pick judges the key again.
func (s *flows) open(a *aside) {
	if a.closed {
		s.closed.remove(a)
		a.closed = false
		a.level.noisy.add(a)
	}
}

// tend removes an aside that has become empty.
func (s *flows) tend(a *aside) {
	if a.entries.peek() != nil || a.listed() > 0 {
		return
	}
	if a.dropped > 0 {
		a.level.waits.drop(0)
	}
	s.open(a)
	a.level.noisy.remove(a)
	a.level.asides--
	a.flow.asides = slices.DeleteFunc(a.flow.asides, func(b *aside) bool { return a == b })
	s.forgetIdle(a.flow)
}

// changed puts a flow where its leases and its turn say.
func (s *flows) changed(f *flow) {
	for _, a := range f.asides {
		if !a.closed {
			a.level.noisy.fix(a)
		}
	}
	s.forgetIdle(f)
}

func (s *flows) forgetIdle(f *flow) {
	if len(f.asides) == 0 && f.out == 0 && f.recent == 0 {
		delete(s.byKey, f.key)
	}
}

// each calls f for every aside. f may empty the aside.
func (s *flows) each(f func(*aside)) {
	if s == nil {
		return
	}
	for _, flow := range s.byKey {
		for i := len(flow.asides) - 1; i >= 0; i-- {
			f(flow.asides[i])
		}
	}
}
