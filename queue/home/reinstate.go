package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// reinstateFor is how long a reinstated lease waits for the settle or extend that follows.
const reinstateFor = time.Second

// Purpose says which call follows a Reinstate.
type Purpose uint8

// The purposes.
const (
	ToEnd Purpose = iota // a Release or a Reject
	ToNack
	ToExtend
)

// Reinstate makes leases live again that have run out, or that an earlier home has not recorded, so that a Nack,
// Release, Reject or Extend right after it counts. It skips a receipt if somebody has had the message since, or if the
// group's order or limits leave no room; the call that follows then refuses that receipt. A reinstated lease that
// nobody uses ends after a second, and counts nothing. See Ack for errors.
//
// A stored delay proves that a lease has ended, so the home then refuses the receipt. The home also refuses a nack of a
// message that has failed before, because a repeated nack must not count twice.
func (k *Keeper) Reinstate(ctx context.Context, group string, receipts []string, why Purpose) error {
	s := &settlement{across: true, reinstates: true}
	_, err := k.settleAs(ctx, s, group, len(receipts), func(i int) string { return receipts[i] },
		func(l *Ledger, r Receipt, _ ref, at moment) (code.Code, error) {
			return code.OK, l.reinstate(r, why, at)
		})
	return err
}

// runningOut says whether the end of a receipt's lease is being recorded.
func (l *Ledger) runningOut(r Receipt) bool {
	e := l.named(r)
	return e != nil && e.exp != nil && e.exp.runOut
}

func (l *Ledger) reinstate(r Receipt, why Purpose, at moment) (err error) {
	e := l.named(r)
	known := e != nil
	if !known && r.Lease.Epoch < l.epoch {
		e, err = l.undeliveredSince(r, at)
	}
	switch {
	case e == nil || e.nacked || !e.resolved() || known && at.now >= e.handed+MaxLease:
		return err
	case e.live && !e.overdue(at.now):
		return nil
	case e.live:
		l.lift(e)
	case !known && e.notBefore > at.stamp: // An earlier home has ended the lease, and its delay stands.
		return nil
	case !known && why == ToNack && e.attempts > 0: // The stored failure may be this nack, which must count once.
		return nil
	case why == ToExtend && l.cfg.SingleActiveConsumer, !l.hasRoomFor(e): // A receipt does not name its consumer.
		return nil
	default:
		if !known {
			e.lease, e.handed = r.Lease, at.now
			l.limits.spendForgotten(e.flow, at.now)
		}
		counted := e.counted
		l.lift(e)
		l.hold(e, "", at.now)
		e.touched, e.unseen, e.counted = at.now, true, counted
	}
	e.deadline = at.now + reinstateFor
	l.lease(e)
	return nil
}

// hasRoomFor says whether key order and the limits on leases allow one for e. If so, the tenant is charged.
func (l *Ledger) hasRoomFor(e *entry) bool {
	perKey := int(l.cfg.Limits.MaxInFlightPerKey)
	switch {
	case l.leased >= int(l.cfg.MaxInFlight):
	case e.chain != nil && e.chain.out > 0 && !l.cfg.KeyBatches:
	case perKey != 0 && l.keyLeases(e.flow, e.chain) >= perKey:
	default:
		return l.share.acquire(l.leased, 1) > 0
	}
	return false
}
