package queue

import (
	"slices"
	"sort"
	"sync"
)

// expiryIndex tells the housekeeper where messages may have expired, so that a backlog is not read over and over. The
// index lives in memory and decides nothing in apply. Safe for concurrent use.
//
// Every stored message with a time to live lies in a piece that is due when the message's life ends, or earlier. Apply
// makes one piece for each bucket, and a look cuts a piece into smaller ones. The messages that were stored before Open
// are one unread piece.
//
// If a lease or a dead letter has kept a message from expiring, its piece is read again after a command changes that
// piece. The index takes 40 bytes for each piece.
type expiryIndex struct {
	mu      sync.Mutex
	pieces  []piece // disjoint and ascending
	changes uint64  // counts commands and resets
	resetAt uint64  // by changes
}

// piece is a range of addresses in an expiryIndex.
type piece struct {
	AddressRange
	due     Stamp // 0: never
	held    bool  // a group holds on to an expired message, so the piece is due after each decision about its messages
	unread  bool
	touched uint64 // the last such decision, by expiryIndex.changes
}

// atOnce is a time that has come.
const atOnce Stamp = 1

// earlier returns the earlier of two times, of which 0 is never.
func earlier(a, b Stamp) Stamp {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// lifeChanges is what one command means for an expiryIndex.
type lifeChanges struct {
	appended []piece  // at most one for each bucket
	moved    []piece  // messages whose life ends at another time
	touched  spanSet  // messages that a group may hold no more
	emptied  []uint64 // buckets
	reread   bool     // every message must be looked at
}

// append notes a new message that expires.
func (c *lifeChanges) append(a Address, end Stamp) {
	c.appended = appendPiece(c.appended, piece{AddressRange: AddressRange{a, a}, due: end})
}

// appendPiece adds a piece above all others. The piece joins the last one if that is of the same bucket.
func appendPiece(list []piece, p piece) []piece {
	if len(list) == 0 {
		return append(list, p)
	}
	last := &list[len(list)-1]
	if last.unread || bucketOf(last.First) != bucketOf(p.Last) {
		return append(list, p)
	}
	last.Last, last.due = p.Last, earlier(last.due, p.due)
	return list
}

// reset forgets everything: the messages up to an address are unread.
func (x *expiryIndex) reset(to Address) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changes++
	x.pieces, x.resetAt = nil, x.changes
	if to > 0 {
		x.pieces = []piece{{AddressRange: AddressRange{1, to}, due: atOnce, unread: true}}
	}
}

// from returns the place of the first piece that ends at or above an address.
func (x *expiryIndex) from(a Address) int {
	return sort.Search(len(x.pieces), func(i int) bool { return x.pieces[i].Last >= a })
}

// within returns the pieces that overlap a range.
func (x *expiryIndex) within(r AddressRange) []piece {
	rest := x.pieces[x.from(r.First):]
	return rest[:sort.Search(len(rest), func(i int) bool { return rest[i].First > r.Last })]
}

// apply takes up a command, before a view can show the command.
func (x *expiryIndex) apply(c *lifeChanges) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changes++
	for _, b := range c.emptied {
		i, j := x.from(bucketFirst(b)), x.from(bucketLast(b)+1)
		if i < j && x.pieces[i].First < bucketFirst(b) {
			i++
		}
		if i == 0 { // The usual case moves no memory.
			x.pieces = x.pieces[j:]
		} else {
			x.pieces = slices.Delete(x.pieces, i, j)
		}
	}
	for _, p := range c.appended {
		x.pieces = appendPiece(x.pieces, p)
	}
	for _, m := range c.moved {
		x.touch(m.AddressRange, m.due)
	}
	for _, r := range c.touched.spans() {
		x.touch(r, 0)
	}
}

func (x *expiryIndex) touch(r AddressRange, due Stamp) {
	list := x.within(r)
	for i := range list {
		p := &list[i]
		p.touched, p.due = x.changes, earlier(p.due, due)
		if p.held {
			p.due = atOnce
		}
	}
}

// version is what a look passes to looked. Take the version before the view.
func (x *expiryIndex) version() uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.changes
}

// next returns the first piece from an address on that is due and was read before, or else the unread piece. The
// unread piece can be long, and must not hold up the others.
func (x *expiryIndex) next(from Address, now Stamp) (p piece, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	unread := slices.IndexFunc(x.pieces, func(p piece) bool { return p.unread })
	if unread >= 0 && from > 1 && x.pieces[unread].First == from {
		return x.pieces[unread], true
	}
	for _, p := range x.pieces[x.from(from):] {
		if !p.unread && p.First >= from && p.due != 0 && p.due <= now {
			return p, true
		}
	}
	if unread >= 0 {
		return x.pieces[unread], true
	}
	return piece{}, false
}

// looked replaces the beginning of a piece by what a look has found there.
func (x *expiryIndex) looked(found piece, version uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.from(found.First)
	if x.resetAt > version || i == len(x.pieces) || x.pieces[i].First != found.First {
		return
	}
	rest := x.pieces[i]
	if rest.touched > version && (found.held || found.due != 0) {
		found.due = atOnce
	}
	var parts []piece
	if found.held || found.due != 0 {
		parts = append(parts, found)
	}
	if rest.First = found.Last + 1; rest.First <= rest.Last {
		parts = append(parts, rest)
	}
	x.pieces = slices.Replace(x.pieces, i, i+1, parts...)
}

// again returns the first time after now at which a piece is due; 0 for never.
func (x *expiryIndex) again(now Stamp) (at Stamp) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range x.pieces {
		if due := x.pieces[i].due; due > now {
			at = earlier(at, due)
		}
	}
	return at
}

// Bounds of a look for expired messages.
const (
	// pieceMessages and pieceBytes bound what is read again for one message that expires.
	pieceMessages = 512
	pieceBytes    = 1 << 20
	// scanPieces bounds the pieces of one call of Chores. Unread messages seldom have a chore, and count four times.
	scanPieces = 16
)

// scan lists expired messages, and parked ones that no group wants, in the pieces that are due from an address on.
func (k *housekeeper) scan(c *Chores, x *expiryIndex, from Address, version uint64) {
	for left, bytes := scanPieces, 0; ; left-- {
		p, ok := x.next(from, k.now)
		if !ok || p.First > k.meta.Last {
			return
		}
		if c.Next = p.First; left <= 0 || bytes >= maxReadBytes || len(c.Reclaim)+len(c.Park) >= MaxHousekeeping {
			if p.unread && len(c.Reclaim) == 0 {
				c.Next = 1 // The other pieces get their turn.
			}
			return
		}
		found, read := k.scanPiece(c, AddressRange{p.First, min(p.Last, k.meta.Last)})
		x.looked(found, version)
		if p.unread {
			left -= 3
		}
		c.Next, from, bytes = 0, found.Last+1, bytes+read
		if p.unread && found.Last == p.Last {
			return
		}
	}
}

// scanPiece looks at the beginning of a range. It returns what it has found, and how many bytes it has read.
func (k *housekeeper) scanPiece(c *Chores, r AddressRange) (found piece, read int) {
	in := keyCursor{r: k.snap, prefix: []byte{kindMessage}, some: r.Last > k.meta.Line, end: r.Last}
	parked := keyCursor{r: k.snap, prefix: []byte{kindParked}, some: k.meta.Counters.Parked > 0, end: r.Last}
	defer in.close()
	defer parked.close()
	w := k.wants()
	defer w.close()
	k.found = piece{AddressRange: r}
	for a, n := r.First, 0; a <= r.Last; {
		cur := &parked
		if in.has(max(a, k.meta.Line+1)) && a > k.meta.Line {
			cur = &in
		} else if !parked.has(a) {
			a = nextKey(&in, &parked)
			continue
		}
		head, wholeBytes, err := cur.it.Head()
		check(err)
		h, err := readHead(head)
		check(err)
		if k.reclaimable(w, a, cur == &parked, &h) {
			c.Reclaim, c.ReclaimBytes = append(c.Reclaim, a), c.ReclaimBytes+h.size
			k.lookAgain(atOnce) // The proposal may fail.
		}
		n, read = n+1, read+wholeBytes
		if n == pieceMessages || read >= pieceBytes || len(c.Reclaim)+len(c.Park) == MaxHousekeeping {
			k.found.Last = a
			break
		}
		a++
	}
	return k.found, read
}

// unreadTo is the address up to which a state that was just opened must be read for chores.
func (m *metaValue) unreadTo() Address {
	if m.FormatLevel >= LevelCollect {
		return m.expiringTo
	}
	return m.Last
}
