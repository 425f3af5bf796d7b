package home

import "github.com/tierq/tierq/queue"

// Key order. Only the head of a chain is ever ready; every other message of the key is blocked, leased or busy.
//
// A recorded lease, or an ack across homes, makes the ledger track a message before the scan has met it. Earlier
// messages of its key may be unread then, so such an entry is *unmet*: the scan puts what it finds before the entry,
// and the entry gets no new lease until the scan has met it.

// enchain puts an entry behind the others of its key, but before unmet ones with a greater address. A message that was
// redriven later than those goes to the end.
func (l *Ledger) enchain(e *entry, key []byte, unmet bool) {
	c := l.chains[string(key)]
	if c == nil {
		c = &chain{key: string(key)}
		l.chains[c.key] = c
	}
	if !unmet && e.round == 0 {
		l.meet(c, e.address)
	}
	at := c.unmet
	if at != nil && !unmet && e.round > at.round {
		at = nil
	}
	for at != nil && at.unmet && at.address < e.address {
		at = at.next
	}
	c.insert(e, at)
	if e.unmet = unmet; unmet {
		l.unmet++
		if c.unmet == nil || c.unmet == at {
			c.unmet = e
		}
	}
}

// advance moves a redriven entry before the later messages of its key that only wait. near is the entry that was
// advanced just before, or nil; it spares a walk through a long chain.
//
// If an operator made the message a dead letter, earlier messages of its key may still be unread. The redriven message
// then waits for the scan, or joins its key's backlog.
func (l *Ledger) advance(e, near *entry) {
	c, before := e.chain, e
	if near != nil && near.address < e.address && c.unmet == nil {
		for before = near.next; before != e && before.address < e.address; {
			before = before.next
		}
	}
	for p := before.prev; p != nil && p.address > e.address && !p.live && p.resolved() && !p.unmet; p = p.prev {
		before = p
	}
	if before == e {
		return
	}
	c.remove(e)
	if c.insert(e, before); before.place != placeBlocked {
		l.lift(before)
		l.block(before)
	}
}

// meet notes that the scan has come to an address.
func (l *Ledger) meet(c *chain, upTo queue.Address) {
	if c.unmet == nil {
		return
	}
	for c.unmet != nil && c.unmet.address <= upTo {
		l.markMet(c.unmet)
	}
	l.review(c)
}

func (l *Ledger) markMet(e *entry) {
	if !e.unmet {
		return
	}
	if c := e.chain; c.unmet == e {
		if c.unmet = e.next; e.next != nil && !e.next.unmet {
			c.unmet = nil
		}
	}
	if e.unmet = false; !e.live {
		l.unmet--
	}
}

// unchain takes an entry without a live lease out of its key. The next message of the key may go.
func (l *Ledger) unchain(e *entry) {
	c := e.chain
	l.markMet(e)
	c.remove(e)
	l.tend(c)
}

// mayGo says whether its key lets an entry be ready.
func (l *Ledger) mayGo(e *entry) bool {
	c := e.chain
	return c == nil || c.head == e && !e.unmet && (c.out == 0 || l.cfg.KeyBatches)
}

// block makes an entry that is in no structure wait for its key.
func (l *Ledger) block(e *entry) {
	e.place = placeBlocked
	l.blocked++
}

// review makes the head of a key ready or blocked, after a change of its chain.
func (l *Ledger) review(c *chain) {
	switch h := c.head; {
	case h == nil:
	case h.place == placeBlocked && l.mayGo(h):
		l.blocked--
		l.levelOf(h).timed.push(h)
	case h.isQueued() && !l.mayGo(h):
		l.lift(h)
		l.block(h)
	}
}
