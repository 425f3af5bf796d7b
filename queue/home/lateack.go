package home

import (
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A late ack reports that a handler has succeeded. The work is done whatever has become of the lease, so the receipt
// only has to prove that the consumer once had the message, after the group's last reset.

// isEnding says whether the end of some lease of a receipt's message is being recorded. A late ack waits for that.
func (l *Ledger) isEnding(r Receipt) bool {
	e := l.tracked[r.Address]
	return e != nil && (e.exp != nil || e.then != nil && !e.then.extends)
}

// ackLate finishes a message that is unfinished or a dead letter.
func (l *Ledger) ackLate(r Receipt, patient bool, by ref, at moment) (code.Code, error) {
	if e := l.named(r); e != nil {
		return l.ackEntry(e, patient, by, at.now), nil
	}
	earlier := r.Lease.Epoch < l.epoch
	switch {
	case r.Lease.Epoch > l.epoch:
		return code.NotOwner, nil
	case earlier && (l.since == 0 || r.Lease.Epoch < l.since):
		return code.StaleOwner, nil
	}
	e := l.tracked[r.Address]
	if e == nil {
		d, ok, err := deliverable(l.reader, l.id, r.Address)
		if err != nil {
			return 0, err
		}
		if !ok {
			return l.ackDead(r, by, at)
		}
		e = l.admit(&d, l.unscanned(&d), at.now, at.stamp)
	}
	if e.dead {
		return code.Skipped, nil
	}
	if earlier && !e.had && e.resolved() {
		l.limits.spendForgotten(e.flow, at.now)
	}
	keepsKey := e.live && e.chain != nil && (e.ack == nil || e.ack.keepsKey)
	c := l.ackEntry(e, patient, by, at.now)
	if e.ack != nil {
		e.ack.keepsKey = keepsKey
	}
	return c, nil
}

// ackDead begins to finish a dead letter as acked. The answer is OK at once if the message is finished.
func (l *Ledger) ackDead(r Receipt, by ref, at moment) (code.Code, error) {
	page, _, err := l.reader.DeadLetters(l.id, r.Address, 1, false)
	switch {
	case err != nil:
		return 0, err
	case len(page) == 0 || page[0].Address != r.Address:
		return l.ackForgotten(r)
	case page[0].ExportState >= queue.ExportExporting || !l.keepsHistory():
		return code.UnknownDelivery, nil
	}
	l.decide(l.trackDead(&page[0]), queue.ExpireEntry{Kind: queue.ExpireAck}, at.now).join(by)
	return 0, nil
}

// keepKey lets the lease of a finished message go on, so that its key's next message does not run beside the consumer
// that still works on this one. The lease counts as recorded, so apply decides about its end, and finds the message
// finished.
func (l *Ledger) keepKey(e *entry, now time.Duration) {
	e.finished, e.recorded, e.kept = true, true, true
	l.settleDown(e, now)
}
