package home

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tierq/tierq/queue"
)

// Check verifies the invariants that are written at Ledger, and that every entry is where it says it is. It costs a
// walk over everything tracked.
func (l *Ledger) Check() error {
	live, blocked := 0, 0
	held := map[*consumer]int{}
	var lost suspects
	for a, e := range l.tracked {
		if err := l.checkEntry(a, e); err != nil {
			return err
		}
		if e.live {
			live++
			held[e.consumer]++
			lost.count(e, 1)
		}
		if e.place == placeBlocked {
			blocked++
		}
	}
	if live != l.leased || blocked != l.blocked {
		return fmt.Errorf("%d live leases and %d blocked are counted as %d and %d", live, blocked, l.leased, l.blocked)
	}
	if lost.out != l.suspects.out {
		return fmt.Errorf("the leases by losses are %v, counted as %v", lost.out, l.suspects.out)
	}
	for name, c := range l.holders {
		if c.held != held[c] || c.name != name {
			return fmt.Errorf("consumer %q holds %d, counted as %d", name, held[c], c.held)
		}
	}
	return errors.Join(l.checkChains(), l.checkFlows(), l.checkBacklogs())
}

func (l *Ledger) checkEntry(a queue.Address, e *entry) error {
	fail := func(what string) error { return fmt.Errorf("%s (place %d): %s", a, e.place, what) }
	switch {
	case e.address != a || e.place == placeGone:
		return fail("tracked under another address, or gone")
	case e.exp != nil && (e.ack != nil || e.rec != nil):
		return fail("an Expire entry that ends the lease is unresolved beside an ack or a record")
	case e.then != nil && e.rec == nil && e.ack == nil:
		return fail("something waits for nothing")
	case l.ages.holds(e) != (e.place == placeLeased && !e.kept):
		return fail("leased without a record, and not among the ages, or among them and not")
	case e.newer != nil && e.newer.handed < e.handed:
		return fail("among the ages before a lease that was handed out earlier")
	case e.kept && (!e.recorded || e.lease.Number == 0):
		return fail("recorded without a proposal, or without a name")
	case !e.resolved() != (e.place == placeBusy):
		return fail("busy without an unresolved command, or not busy with one")
	case e.place == placeLeased != (e.live && e.resolved()):
		return fail("leased, and not in the heap of deadlines, or in it and not leased")
	case e.live && (e.lease.Number == 0 || e.consumer == nil || l.holders[e.consumer.name] != e.consumer):
		return fail("leased without a name or a known consumer")
	case e.place == placeTimed && !l.levelOf(e).timed.holds(e):
		return fail("not in its level's heap by not-before")
	case e.place == placeSuspect && (!e.isSuspect() || !l.suspects.heapOf(e).holds(e)):
		return fail("not in its heap of suspects")
	case e.place == placeLeased && !l.leases.holds(e):
		return fail("not in the heap of deadlines")
	case e.place == placeClosed && (!l.closed.holds(e) || e.chain == nil):
		return fail("not in the heap of closed keys, or without a key")
	case e.isQueued() && !l.mayGo(e):
		return fail("ready, and its key does not let it go")
	case e.live && (e.nacked || !e.had):
		return fail("leased, and nacked or never had")
	case e.place == placeBlocked && l.mayGo(e) && (e.chain == nil || e.chain.out == 0):
		return fail("blocked by nothing")
	}
	return nil
}

func (l *Ledger) checkChains() error {
	unmet := 0
	for key, c := range l.chains {
		if c.head == nil && c.rest == nil {
			return fmt.Errorf("key %q has an empty chain", key)
		}
		if c.rest != nil && (c.head == nil || c.head.unmet) && !slices.Contains(l.dry, c) {
			return fmt.Errorf("key %q waits for a refill, and is not among the dry ones", key)
		}
		out, size := 0, 0
		for e := c.head; e != nil; e = e.next {
			if size++; e.live {
				out++
			} else if e.unmet {
				unmet++
			}
			if (e == c.unmet) != (e.unmet && (e.prev == nil || !e.prev.unmet)) {
				return fmt.Errorf("key %q: the unmet messages do not stand together at %s", key, e.address)
			}
			if e.chain != c || l.tracked[e.address] != e || e.next == nil && c.tail != e {
				return fmt.Errorf("key %q: %s is in the wrong chain or not tracked", key, e.address)
			}
		}
		if out != c.out || size != c.size {
			return fmt.Errorf("key %q: %d live leases of %d entries are counted as %d of %d", key, out, size, c.out,
				c.size)
		}
	}
	if unmet != l.unmet {
		return fmt.Errorf("%d unmet messages are counted as %d", unmet, l.unmet)
	}
	return nil
}

func (l *Ledger) checkFlows() error {
	s := l.flows
	if s == nil {
		s = &flows{}
	}
	out := map[flowKey]int{}
	for a, e := range l.tracked {
		f := s.byKey[e.flow]
		if e.live && e.flow != 0 && l.flows != nil {
			out[e.flow]++
		}
		if e.place == placeAside && (f == nil || f.at(l.levelOf(e)) == nil || !f.at(l.levelOf(e)).entries.holds(e)) {
			return fmt.Errorf("%s: set aside, and not with its key", a)
		}
	}
	for key, f := range s.byKey {
		if f.out != out[key] || len(f.asides)+f.out+f.recent == 0 {
			return fmt.Errorf("a key has %d leases, counted as %d, or is kept without need", out[key], f.out)
		}
		delete(out, key)
	}
	if len(out) > 0 {
		return fmt.Errorf("%d keys with leases are unknown", len(out))
	}
	return l.checkAsides(s)
}

func (l *Ledger) checkAsides(s *flows) (err error) {
	asides, inHeaps := map[*level]int{}, s.closed.Len()
	s.each(func(a *aside) {
		h := &a.level.noisy
		if asides[a.level]++; a.closed {
			h = &s.closed
		}
		if h.items[a.slot] != a || h.Less(a.slot, (a.slot-1)/2) || a.entries.peek() == nil && a.listed() == 0 {
			err = errors.New("a noisy or closed key is out of its place, or has set nothing aside")
		}
	})
	for _, lv := range l.levels.inOrder {
		if inHeaps += lv.noisy.Len() - lv.asides; asides[lv] != lv.asides {
			return fmt.Errorf("priority %d: %d keys with messages aside are counted as %d", lv.priority, asides[lv],
				lv.asides)
		}
	}
	if inHeaps != 0 {
		return errors.New("the heaps of noisy and closed keys hold others than those with messages aside")
	}
	return err
}

func (l *Ledger) checkBacklogs() error {
	var found backlogs
	count := func(b *backlog) {
		if b != nil {
			found.lists, found.bytes = found.lists+1, found.bytes+len(b.runs)
		}
	}
	l.flows.each(func(a *aside) { count(a.due); count(a.rest) })
	for _, c := range l.chains {
		count(c.rest)
	}
	if found != l.backlogs {
		return fmt.Errorf("backlogs of %+v are counted as %+v", found, l.backlogs)
	}
	return nil
}
