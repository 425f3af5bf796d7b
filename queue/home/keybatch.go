package home

import (
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// Key batches. A receive that gets the head of a key goes on along the chain. The followers are never ready by
// themselves, so nobody else gets one while an earlier message of the key is out.

// pickAfter is pick for a receive that has just leased or buried last; nil: nothing yet.
func (l *Ledger) pickAfter(last *entry, now time.Duration, stamp queue.Stamp) (*entry, error) {
	if last != nil && last.chain != nil && l.cfg.KeyBatches {
		if e, err := l.follower(last, now, stamp); e != nil || err != nil {
			return e, err
		}
	}
	for {
		e, err := l.pick(now, stamp)
		if e == nil || !l.gathering(e, now) {
			return e, err
		}
		l.block(e)
	}
}

// hadItsTurn says whether a ready head lets a fresh message go first, because that message was already read ahead at
// the last hand-out of the head's key. A few busy or failing keys would otherwise take every receive.
func (l *Ledger) hadItsTurn(head *entry) bool {
	if !l.cfg.KeyBatches || head.chain == nil {
		return false
	}
	waiting := l.levelOf(head).fresh.peek()
	return waiting != nil && waiting.address < head.chain.served
}

// follower takes the next message of last's key, if that may go along. A buried message takes only spent ones along.
// A suspect is never part of a batch.
func (l *Ledger) follower(last *entry, now time.Duration, stamp queue.Stamp) (*entry, error) {
	if last.isSuspect() || last.live && l.keyRoom(last.flow, last.chain, now) == 0 {
		return nil, nil
	}
	for last.next == nil || last.next.unmet {
		if more, err := l.readFor(last.chain, now, stamp); err != nil || !more {
			return nil, err
		}
	}
	e := last.next
	if e.place != placeBlocked || e.wake() > stamp || e.isSuspect() || !last.live && !l.spent(e) {
		return nil, nil
	}
	l.lift(e)
	return e, nil
}

// readFor reads what may follow the met entries of a chain; false when a receive should read no more for that.
func (l *Ledger) readFor(c *chain, now time.Duration, stamp queue.Stamp) (bool, error) {
	lv := l.levels.at(0)
	switch {
	case c.rest != nil && !c.barren:
	case lv.pages >= maxPages:
		return false, nil
	case c.rest == nil:
		return l.readAhead(lv, now, stamp)
	default:
		lv.pages++
	}
	return true, l.refillChains([]*chain{c}, now, stamp)
}

// gathering says whether a head waits because the next lease of its key is ending: one receive should get both
// messages. The key is reviewed when that lease has ended, or goes on.
func (l *Ledger) gathering(head *entry, now time.Duration) bool {
	if head.chain == nil || head.chain.out == 0 {
		return false
	}
	e := head.next
	for !e.live {
		e = e.next
	}
	return e.exp != nil || e.then != nil && !e.then.extends || e.overdue(now)
}

// shared says whether several messages of an entry's key may be out. A claim then takes them from the head on only.
func (l *Ledger) shared(e *entry) bool {
	return e.chain != nil && (l.cfg.KeyBatches || e.chain.out > 1)
}

// meetLeases reads ahead, within bounds, until the scan has met the leases that a claim wants.
func (l *Ledger) meetLeases(idle []*entry, now time.Duration, stamp queue.Stamp) error {
	unmet := func(e *entry) bool { return e.unmet && l.shared(e) }
	for l.beginTake(now); ; {
		i := slices.IndexFunc(idle, unmet)
		if i < 0 || idle[i].chain.size >= lookAheadKeyed {
			break
		}
		if more, err := l.readFor(idle[i].chain, now, stamp); err != nil || !more {
			return err
		}
	}
	return nil
}

// inKeyOrder puts the idle followers of an idle head behind the head, and leaves out other followers.
func (l *Ledger) inKeyOrder(idle []*entry) []*entry {
	if !slices.ContainsFunc(idle, l.shared) {
		return idle
	}
	isIdle := make(map[*entry]bool, len(idle))
	for _, e := range idle {
		isIdle[e] = !e.unmet
	}
	var out []*entry
	for _, e := range idle {
		switch {
		case !l.shared(e):
			out = append(out, e)
		case e.prev == nil && !e.unmet:
			out = append(out, e)
			for e = e.next; l.cfg.KeyBatches && isIdle[e]; e = e.next {
				out = append(out, e)
			}
		}
	}
	return out
}

// behindOthers says whether a claimed message would pass an earlier one of its key that the claimer does not hold.
func (l *Ledger) behindOthers(e *entry, claimer string) bool {
	return l.cfg.KeyBatches && e.prev != nil && (!e.prev.live || e.prev.consumer.name != claimer)
}
