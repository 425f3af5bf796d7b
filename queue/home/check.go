package home

import (
	"errors"
	"fmt"

	"github.com/tierq/tierq/queue"
)

// Check verifies the invariants that are written at Ledger, and that every entry is where it says it is. It costs a
// walk over everything tracked.
func (l *Ledger) Check() error {
	live, blocked := 0, 0
	held := map[*consumer]int{}
	for a, e := range l.tracked {
		if err := l.checkEntry(a, e); err != nil {
			return err
		}
		if e.live {
			live++
			held[e.consumer]++
		}
		if e.place == placeBlocked {
			blocked++
		}
	}
	if live != l.leased || blocked != l.blocked {
		return fmt.Errorf("%d live leases and %d blocked are counted as %d and %d", live, blocked, l.leased, l.blocked)
	}
	for name, c := range l.holders {
		if c.held != held[c] || c.name != name {
			return fmt.Errorf("consumer %q holds %d, counted as %d", name, held[c], c.held)
		}
	}
	return errors.Join(l.checkChains(), l.checkFlows())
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
	case e.place == placeTimed && (int(e.slot) >= len(l.timed.items) || l.timed.items[e.slot] != e):
		return fail("not in the heap by not-before")
	case e.place == placeLeased && (int(e.slot) >= len(l.leases.items) || l.leases.items[e.slot] != e):
		return fail("not in the heap of deadlines")
	case (e.place == placeFresh || e.place == placeTimed) && !l.mayGo(e):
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
		if c.head == nil {
			return fmt.Errorf("key %q has an empty chain", key)
		}
		out := 0
		for e := c.head; e != nil; e = e.next {
			if e.live {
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
		if out != c.out {
			return fmt.Errorf("key %q: %d live leases are counted as %d", key, out, c.out)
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
		if e.place == placeAside && (f == nil || f.aside == nil || int(e.slot) >= len(f.aside.entries.items) ||
			f.aside.entries.items[e.slot] != e) {
			return fmt.Errorf("%s: set aside, and not with its key", a)
		}
	}
	noisy, bytes := 0, 0
	for key, f := range s.byKey {
		if f.out != out[key] || f.aside == nil && f.out+f.recent == 0 {
			return fmt.Errorf("a key has %d leases, counted as %d, or is kept without need", out[key], f.out)
		}
		delete(out, key)
		if a := f.aside; a != nil {
			noisy, bytes = noisy+1, bytes+len(a.rest.runs)
			if s.noisy[a.slot] != f || s.noisy.Less(a.slot, (a.slot-1)/2) || a.entries.peek() == nil && a.rest.empty() {
				return errors.New("a noisy key is out of its place, or has set nothing aside")
			}
		}
	}
	if len(out) > 0 || noisy != len(s.noisy) || bytes != s.bytes {
		return fmt.Errorf("%d keys with leases are unknown; %d noisy keys and %d bytes are counted as %d and %d",
			len(out), noisy, bytes, len(s.noisy), s.bytes)
	}
	return nil
}
