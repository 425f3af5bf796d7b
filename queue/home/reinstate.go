package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// reinstateFor is how long a reinstated lease waits for the settle or extend that follows.
const reinstateFor = time.Second

// Reinstate makes leases live again that have run out, or that an earlier home has not recorded, so that a Nack,
// Release, Reject or Extend right after it counts. It skips a receipt if somebody has had the message since, or if the
// group's order or limits leave no room; the call that follows then refuses that receipt. A reinstated lease that
// nobody uses ends after a second, and counts nothing. extending says that an Extend follows. See Ack for errors.
func (k *Keeper) Reinstate(ctx context.Context, group string, receipts []string, extending bool) error {
	s := &settlement{across: true, reinstates: true}
	_, err := k.settleAs(ctx, s, group, len(receipts), func(i int) string { return receipts[i] },
		func(l *Ledger, r Receipt, _ ref, at moment) (code.Code, error) {
			return code.OK, l.reinstate(r, extending, at)
		})
	return err
}

// runningOut says whether the end of a receipt's lease is being recorded.
func (l *Ledger) runningOut(r Receipt) bool {
	e := l.named(r)
	return e != nil && e.exp != nil && e.exp.runOut
}

func (l *Ledger) reinstate(r Receipt, extending bool, at moment) (err error) {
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
	case extending && l.cfg.SingleActiveConsumer, !l.hasRoomFor(e): // A receipt does not name its consumer.
		return nil
	default:
		if !known { // The last stored failure may be of this lease.
			e.lease, e.handed, e.counted = r.Lease, at.now, e.attempts > 0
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
