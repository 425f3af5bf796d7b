package home

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// Slow keys in a queue with key order. A chain tracks its first messages and keeps the rest as a backlog, so the scan
// can go on to other keys. A chain whose met entries are used up is *dry*, and is refilled before the scan goes on.

// chainRoom is how many messages a chain may track.
//
// All chains share 16,384 entries, and one chain has at most 256.
func (l *Ledger) chainRoom() int {
	if l.blocked >= 2*l.chainShare || l.pressure() >= tight {
		return 1
	}
	return min(max(l.chainShare/max(len(l.chains), 1), 1), readAhead)
}

// scanInOrder takes a message that the scan has met. An unmet entry behind a backlog joins the backlog, so that the
// refill meets it in its place.
func (l *Ledger) scanInOrder(d *queue.Deliverable, now time.Duration, stamp queue.Stamp) {
	c, e := l.chains[string(d.Key)], l.tracked[d.Address]
	switch {
	case (e == nil || e.unmet) && l.followsKey(d):
	case c == nil, e != nil && (!e.unmet || c.rest == nil), e == nil && c.rest == nil && c.size < l.chainRoom():
		l.discover(d, now, stamp)
	case !l.mayGrow(c.rest):
		l.dropKey(d.Key, queue.MaxStamp)
	default:
		l.backlogs.push(&c.rest, d.Address)
		l.tend(c)
	}
}

// tend follows a change of a chain: it forgets an empty chain, notes a dry one, and reviews the head.
func (l *Ledger) tend(c *chain) {
	w, ranOut := &l.levels.at(0).waits, c.rest == nil && (c.head == nil || c.head.unmet)
	if ranOut && w.dropped != nil && l.awaitsRescan(flowKeyOf([]byte(c.key))) {
		w.drop(0)
	}
	switch {
	case c.rest == nil && c.head == nil:
		delete(l.chains, c.key)
	case c.rest != nil && (c.head == nil || c.head.unmet) && !c.dry:
		c.dry, l.dry = true, append(l.dry, c)
	}
	l.review(c)
}

// refillDry refills as many dry chains as make a page.
func (l *Ledger) refillDry(now time.Duration, stamp queue.Stamp) error {
	n := min(len(l.dry), max(readAhead/l.chainRoom(), 1))
	chains := l.dry[:n:n]
	if err := l.refillChains(chains, now, stamp); err != nil {
		return err
	}
	if l.dry = l.dry[n:]; len(l.dry) == 0 {
		l.dry = nil
	}
	for _, c := range chains {
		if c.dry = false; c.rest != nil {
			l.tend(c)
		}
	}
	return nil
}

// refillChains tracks the first messages of some backlogs, and removes those that were finished meanwhile. A chain that
// has found nothing before looks through a whole page.
func (l *Ledger) refillChains(chains []*chain, now time.Duration, stamp queue.Stamp) error {
	room := l.chainRoom()
	var addresses []queue.Address
	ends := make([]int, len(chains))
	for i, c := range chains {
		if c.rest != nil && c.barren {
			addresses = c.rest.peek(addresses, readAhead)
		} else if c.rest != nil {
			addresses = c.rest.peek(addresses, room)
		}
		ends[i] = len(addresses)
	}
	page, err := l.reader.Listed(l.id, addresses)
	if err != nil {
		return err
	}
	from := 0
	for i, c := range chains {
		if c.rest != nil {
			l.refillChain(c, addresses[from:ends[i]], page, room, now, stamp)
		}
		from = ends[i]
	}
	return nil
}

func (l *Ledger) refillChain(c *chain, addresses []queue.Address, page []queue.Deliverable, room int,
	now time.Duration, stamp queue.Stamp) {
	used, found := 0, 0
	for ; used < len(addresses) && found < room; used++ {
		if d := findIn(page, addresses[used]); d != nil {
			l.discover(d, now, stamp)
			found++
		}
	}
	c.barren = found == 0
	l.backlogs.skip(&c.rest, used)
	l.meet(c, addresses[used-1])
	l.tend(c)
}

// forgetChains empties the backlogs of chains, and turns the scan back so that it finds their messages again.
func (l *Ledger) forgetChains() {
	for _, c := range l.chains {
		if c.dry = false; c.rest != nil {
			lv := l.levels.at(0)
			lv.scan = min(lv.scan, c.rest.least())
			l.backlogs.clear(&c.rest)
			l.tend(c)
		}
	}
	l.dry = nil
}

// unscanned says whether the scan, the wait list or the refill of its key has yet to meet a message without entry.
func (l *Ledger) unscanned(d *queue.Deliverable) bool {
	if !l.keyed {
		return false
	}
	c := l.chains[string(d.Key)]
	if l.isListed(d.Key) && (c == nil || c.tail == nil || c.unmet != nil || d.Address > c.tail.address) {
		return true
	}
	return d.Address >= l.levels.at(0).scan || c != nil && c.rest != nil && d.Address >= c.rest.head.first
}
