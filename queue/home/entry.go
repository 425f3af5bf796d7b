package home

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// place says which structure of the ledger holds an entry. An entry is in exactly one.
type place uint8

const (
	placeGone    place = iota // not tracked any more
	placeFresh                // read ahead, in the fresh or due buffer
	placeTimed                // in the heap by (not-before, address)
	placeLeased               // in the heap by deadline
	placeBlocked              // behind the head of its key
	placeBusy                 // an ack or Expire entry is unresolved: in no heap
	placeAside                // ready, and of a noisy or closed key
	placeClosed               // the ready head of a closed key, in the heap by the time at which the key opens
	placeSuspect              // a ready suspect that may not go yet: see suspects.go
)

// entry is one unfinished message that the ledger has to remember: read ahead, retrying, leased, behind the head of
// its key, or with an unresolved command.
type entry struct {
	address   queue.Address
	change    queue.Change
	notBefore queue.Stamp // 0: at once
	expiresAt queue.Stamp // the end of its life as last read; 0: none
	round     uint32
	attempts  uint32 // recorded failures
	slot      int32  // index in the heap that holds it
	place     place
	live      bool // leased: handed out, neither given back nor recorded as run out
	recorded  bool // a record of the lease was proposed, so apply has it or may yet have it
	kept      bool // apply has it
	unseen    bool // its consumer broke off before a handler had it: to run out counts nothing
	unchecked bool // a recheck met it with an unresolved command
	dead      bool // a dead letter that is only here for its unresolved command
	had       bool // somebody has had a lease of it that this ledger knew
	nacked    bool // its last lease ended by a nack
	counted   bool // its lease has used an attempt already, and uses no second one if it is reinstated
	unmet     bool // tracked before the scan has met it: see order.go
	delayed   bool // it has an entry in the delayed index
	paid      bool // its lease has spent tokens
	priority  uint8

	losses         uint8 // as in queue.RetryState; it does not change during a lease
	isolated       bool  // its lease began as that of an isolated suspect
	follows        bool  // it was leased behind an earlier message of its key
	countsExpiry   bool  // see ReceiveRequest.CountExpiry
	finished       bool  // a late ack has finished it, and only its lease goes on
	unhandledSince queue.Stamp

	lease    queue.LeaseName // the present lease, or the last one if it failed and nobody has had the message since
	deadline time.Duration   // of the lease; in placeClosed, when its key opens
	handed   time.Duration
	touched  time.Duration // the hand-out, or the last extend
	first    queue.Stamp
	begun    queue.Stamp // of a lease: the hand-out, by the clock of the home that did it, once that was to be recorded
	reason   string
	consumer *consumer

	flow       flowKey // 0: no key, or the group does not tell keys apart
	chain      *chain  // nil: no key
	prev, next *entry

	older, newer *entry // among the leases without a record

	ack  *op // unresolved ack
	exp  *op // unresolved Expire entry that ends the lease, or that is about a dead letter
	rec  *op // unresolved Expire entry that records the lease
	then *op // decided while rec is unresolved: it begins when that, and an ack beside it, is answered
}

func (e *entry) resolved() bool { return e.ack == nil && e.exp == nil && e.rec == nil }

// isReady says whether only the limits and other messages stand before an entry's hand-out.
func (e *entry) isReady(stamp queue.Stamp) bool {
	return e.place == placeFresh || e.place == placeAside || e.place == placeClosed || e.place == placeSuspect ||
		e.place == placeTimed && e.notBefore <= stamp
}

// isQueued says whether an entry is in a structure from which it can be picked once its time has come.
func (e *entry) isQueued() bool {
	return e.place == placeFresh || e.place == placeTimed || e.place == placeClosed || e.place == placeSuspect
}

// overdue says whether the time of a live lease is over, also by an extend that is being recorded.
func (e *entry) overdue(now time.Duration) bool {
	return e.deadline <= now && (e.rec == nil || e.rec.deadline <= now)
}

// chain is the tracked messages of one ordering key, in address order; a redriven one is behind those that were out
// at its redrive. Only the head may be handed out.
type chain struct {
	key        string
	head, tail *entry
	unmet      *entry // the first unmet entry; the others follow it without a gap
	out        int    // live leases
	size       int    // entries

	rest   *backlog // the messages behind the met entries that the scan has passed: see slowkey.go
	dry    bool     // among the ledger's dry chains
	barren bool     // the last refill has found nothing

	// served is the scan's place at the key's last hand-out. With key batches, fresh messages below it go first.
	served queue.Address
}

// first is the address of the key's first message.
func (c *chain) first() queue.Address {
	if c.rest != nil && (c.head == nil || c.head.unmet) {
		return c.rest.head.first
	}
	return c.head.address
}

// insert puts an entry before another; nil is the end.
func (c *chain) insert(e, before *entry) {
	e.chain, e.next, c.size = c, before, c.size+1
	if before == nil {
		e.prev, c.tail = c.tail, e
	} else {
		e.prev, before.prev = before.prev, e
	}
	if e.prev == nil {
		c.head = e
	} else {
		e.prev.next = e
	}
}

func (c *chain) remove(e *entry) {
	if e.prev == nil {
		c.head = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next == nil {
		c.tail = e.prev
	} else {
		e.next.prev = e.prev
	}
	e.chain, e.prev, e.next, c.size = nil, nil, nil, c.size-1
}

// ages is the leases that have no record yet and nothing unresolved, in order of hand-out.
type ages struct{ oldest, newest *entry }

func (a *ages) add(e *entry) {
	e.older, e.newer = a.newest, nil
	if a.newest == nil {
		a.oldest = e
	} else {
		a.newest.newer = e
	}
	a.newest = e
}

// putBack puts a lease that was taken out where it was: behind those that were handed out before it, mostly few.
func (a *ages) putBack(e *entry) {
	next := a.oldest
	for next != nil && next.handed < e.handed {
		next = next.newer
	}
	if next == nil {
		a.add(e)
		return
	}
	e.older, e.newer = next.older, next
	if next.older == nil {
		a.oldest = e
	} else {
		next.older.newer = e
	}
	next.older = e
}

func (a *ages) holds(e *entry) bool { return a.oldest == e || e.older != nil }

func (a *ages) remove(e *entry) {
	if e.older == nil {
		a.oldest = e.newer
	} else {
		e.older.newer = e.newer
	}
	if e.newer == nil {
		a.newest = e.older
	} else {
		e.newer.older = e.older
	}
	e.older, e.newer = nil, nil
}

// consumer is what one consumer name holds.
type consumer struct {
	name string
	held int
	seen time.Duration // its last call
}

// entryHeap is a binary heap that knows where each entry is.
type entryHeap struct {
	items []*entry
	less  func(a, b *entry) bool
	place place
}

func byNotBefore(a, b *entry) bool {
	return a.wake() < b.wake() || a.wake() == b.wake() && a.address < b.address
}

func byDeadline(a, b *entry) bool {
	return a.deadline < b.deadline || a.deadline == b.deadline && a.address < b.address
}

// peek returns the least entry, nil if there is none.
func (h *entryHeap) peek() *entry {
	if len(h.items) == 0 {
		return nil
	}
	return h.items[0]
}

func (h *entryHeap) holds(e *entry) bool { return int(e.slot) < len(h.items) && h.items[e.slot] == e }

func (h *entryHeap) push(e *entry) {
	e.place, e.slot = h.place, int32(len(h.items))
	h.items = append(h.items, e)
	h.up(len(h.items) - 1)
}

// remove takes an entry out; it is then in no structure.
func (h *entryHeap) remove(e *entry) {
	i, last := int(e.slot), len(h.items)-1
	h.swap(i, last)
	h.items[last] = nil
	h.items = h.items[:last]
	e.place = placeBusy
	if i < last {
		h.down(i)
		h.up(i)
	}
}

func (h *entryHeap) swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.items[i].slot, h.items[j].slot = int32(i), int32(j)
}

func (h *entryHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.less(h.items[i], h.items[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *entryHeap) down(i int) {
	for {
		least := 2*i + 1
		if least >= len(h.items) {
			return
		}
		if right := least + 1; right < len(h.items) && h.less(h.items[right], h.items[least]) {
			least = right
		}
		if !h.less(h.items[least], h.items[i]) {
			return
		}
		h.swap(i, least)
		i = least
	}
}

// buffer is a queue of entries that were read ahead. Entries that were dropped meanwhile are skipped.
type buffer struct {
	items []*entry
	head  int
	size  int // entries that are still wanted
}

func (b *buffer) push(e *entry) {
	e.place = placeFresh
	b.items = append(b.items, e)
	b.size++
}

// peek returns the entry that pop would; nil if there is none.
func (b *buffer) peek() *entry {
	for ; b.head < len(b.items); b.head++ {
		if e := b.items[b.head]; e.place == placeFresh {
			return e
		}
		b.items[b.head] = nil
	}
	return nil
}

// pop returns the next entry, which is then in no structure; nil if there is none.
func (b *buffer) pop() *entry {
	for b.head < len(b.items) {
		e := b.items[b.head]
		b.items[b.head] = nil
		b.head++
		if e.place == placeFresh {
			b.size--
			e.place = placeBusy
			return e
		}
	}
	b.items, b.head = b.items[:0], 0
	return nil
}
