package home

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// AckOptions change which receipts an ack honours. The zero value is a plain Ack.
type AckOptions struct {
	// Patient is as in AckPatiently.
	Patient bool
	// AcrossHomes honours a receipt whose lease is over or of an earlier home, unless this home knows that somebody
	// has had the message since. A reset of the group, a recovery and a redrive end that.
	AcrossHomes bool
	// LiveLease refuses a lease that this home knows to have run out or been given back: UnknownDelivery.
	LiveLease bool
	// Late is AcrossHomes for a handler's success. It also honours the receipt if somebody has had the message since,
	// and if the message is a dead letter that has not begun to move. It excludes LiveLease.
	Late bool
}

// AckWith is Ack with options. With AcrossHomes or LiveLease, the ack of a finished message is OK and Already, whoever
// finished the message; a refusal is Already if the message is a dead letter or has expired. With AcrossHomes an ack
// that the end of the epoch cuts short gets NotOwner, so that the caller asks the next home.
func (k *Keeper) AckWith(ctx context.Context, group string, receipts []string, o AckOptions) ([]ItemResult, error) {
	receipt := func(i int) string { return receipts[i] }
	do := func(l *Ledger, r Receipt, by ref, at moment) (code.Code, error) { return l.ackWith(r, o, by, at) }
	if !o.AcrossHomes && !o.LiveLease && !o.Late {
		return k.settle(ctx, group, len(receipts), receipt, do)
	}
	s := &settlement{ack: true, across: o.AcrossHomes || o.Late, late: o.Late}
	return k.settleAs(ctx, s, group, len(receipts), receipt, do)
}

// ackWith is ack with options.
func (l *Ledger) ackWith(r Receipt, o AckOptions, by ref, at moment) (code.Code, error) {
	if o.Late {
		return l.ackLate(r, o.Patient, by, at)
	}
	e := l.named(r)
	switch {
	case e == nil && o.AcrossHomes && r.Lease.Epoch < l.epoch:
		return l.ackEarlier(r, o.Patient, by, at)
	case e == nil:
		return l.ack(r, o.Patient, by, at.now)
	case o.LiveLease && e.ack == nil:
		if over, err := l.leaseOver(e, at); over || err != nil {
			return code.UnknownDelivery, err
		}
	case e.nacked && !o.AcrossHomes && !o.LiveLease && !l.spent(e):
		return l.ack(r, o.Patient, by, at.now)
	}
	return l.ackEntry(e, o.Patient, by, at.now), nil
}

// leaseOver says whether an entry's lease has ended. A recorded lease has no lateGrace here.
func (l *Ledger) leaseOver(e *entry, at moment) (bool, error) {
	if !e.live || e.exp != nil && e.exp.runOut || e.overdue(at.now) {
		return true, nil
	}
	if e.lease.Epoch == l.epoch || e.rec != nil {
		return false, nil
	}
	_, lease, _, err := l.reader.RetryOf(l.id, e.address)
	return lease.Name == e.lease && lease.Deadline+skewMargin <= at.stamp, err
}

// ackEarlier decides on a receipt of an earlier epoch whose lease this ledger does not know.
func (l *Ledger) ackEarlier(r Receipt, patient bool, by ref, at moment) (code.Code, error) {
	e, err := l.undeliveredSince(r, at)
	if e == nil {
		return code.StaleOwner, err
	}
	if e.resolved() {
		l.limits.spendForgotten(e.flow, at.now)
	}
	return l.ackEntry(e, patient, by, at.now), nil
}

// undeliveredSince tracks and returns the message of an earlier epoch's receipt; nil if somebody may have had the
// message since. Receipts name no round, so the receipt of a redriven message may be older than the redrive.
func (l *Ledger) undeliveredSince(r Receipt, at moment) (*entry, error) {
	if l.since == 0 || r.Lease.Epoch < l.since || r.Address <= l.shedTo {
		return nil, nil
	}
	e := l.tracked[r.Address]
	if e == nil {
		d, ok, err := deliverable(l.reader, l.id, r.Address)
		if !ok || d.Retry.Round > 0 {
			return nil, err
		}
		e = l.admit(&d, l.unscanned(&d), at.now, at.stamp)
	}
	if e.had || e.dead || e.round > 0 {
		return nil, nil
	}
	return e, nil
}

// deliverable reads one message of a group; false if the message is finished or dead.
func deliverable(r queue.Reader, id queue.GroupID, a queue.Address) (queue.Deliverable, bool, error) {
	page, _, err := r.Deliverables(id, a, 1, true)
	if err != nil || len(page) == 0 || page[0].Address != a {
		return queue.Deliverable{}, false, err
	}
	return page[0], true, nil
}

// settlement is a call whose results also tell whether the message is gone.
type settlement struct {
	ack    bool
	across bool
	// reinstates makes the call wait while the run-out of one of its leases is being recorded.
	reinstates bool
	// late makes the call wait while the end of any lease of its messages is being recorded.
	late bool

	own       []bool        // by item: the receipt is of this group, since the last recovery
	foreign   []bool        // by item: the receipt is of an earlier epoch, and the ledger did not know its lease
	waited    []bool        // by item: the ledger left the answer to apply
	waitUntil time.Duration // the end of the new home's wait
}

// arrive notes what the group knows of the receipts. An ack across homes first waits for the ledger.
func (s *settlement) arrive(ctx context.Context, g *group, rs []Receipt) error {
	earlier := func(r Receipt) bool { return g.owns(r) && r.Lease.Epoch <= g.info.Epoch }
	ready := func() bool {
		return g.led != nil && !(s.reinstates && slices.ContainsFunc(rs, g.led.runningOut)) &&
			!(s.late && slices.ContainsFunc(rs, g.led.isEnding))
	}
	if s.across && !ready() && slices.ContainsFunc(rs, earlier) {
		err := g.awaitOr(ctx, true, func() (bool, error) { return ready() && !g.moving, g.enter() })
		if err != nil {
			return err
		}
	}
	s.own, s.foreign, s.waited = make([]bool, len(rs)), make([]bool, len(rs)), make([]bool, len(rs))
	for i, r := range rs {
		s.own[i] = g.owns(r)
		s.foreign[i] = g.led == nil || r.Lease.Epoch < g.led.epoch && g.led.named(r) == nil
	}
	s.waitUntil = g.term.waitUntil
	return nil
}

// owns says whether a receipt is of this group, and was issued after the last recovery.
func (g *group) owns(r Receipt) bool {
	return r.Shard == g.k.o.Shard && r.Group == g.id && r.Recovery == g.recovery
}

// complete revises the results by the state. It runs without the group's lock.
func (s *settlement) complete(ctx context.Context, g *group, rs []Receipt, items []ItemResult) {
	early := false
	for i := range items {
		item := &items[i]
		switch {
		case !s.own[i]:
		case item.Code == code.OK:
			item.Already = s.ack && !s.waited[i]
		case item.Code == code.StaleOwner && s.across && s.waited[i]:
			item.Code = code.NotOwner
		case item.Code == code.StaleOwner || item.Code == code.UnknownDelivery || item.Code == code.Skipped:
			s.noteGone(g, rs[i].Address, item)
		}
		early = early || s.ack && s.foreign[i] && item.Code == code.OK
	}
	if early && !g.k.sleepUntil(ctx, s.waitUntil) {
		for i := range items {
			if s.foreign[i] && items[i].Code == code.OK {
				items[i] = ItemResult{Code: code.QuorumLost, Effect: code.EffectMaybe}
			}
		}
	}
}

// noteGone marks a refusal whose message is gone. After a failed read the refusal stays as it is.
func (s *settlement) noteGone(g *group, a queue.Address, item *ItemResult) {
	r := g.k.o.Reader
	if done, err := r.Finished(g.id, a); done && err == nil {
		if s.ack {
			*item = plain(code.OK)
		}
		item.Already = true
		return
	}
	d, ok, err := deliverable(r, g.id, a)
	item.Already = err == nil && (!ok || d.ExpiresAt != 0 && d.ExpiresAt <= g.k.o.Stamp())
}

// sleepUntil waits for a boot time; false if the call or the keeper ends first. An ack of a lease without a record is
// answered only after the wait of a new home, because the old home may hand the message out until then (G5).
func (k *Keeper) sleepUntil(ctx context.Context, at time.Duration) bool {
	left := at - k.o.Boot()
	if left <= 0 {
		return true
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-k.ctx.Done():
	}
	return false
}
