package home

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// tidy compares some of what is tracked with the state after messages were finished or moved out of order: purged,
// cancelled, rescheduled, expired. Without it a purged head would block its key until its due time. It says whether it
// looked at anything: then something may be ready that was not.
func (l *Ledger) tidy(now time.Duration, stamp queue.Stamp) (looked bool, err error) {
	l.planRecheck(now, stamp)
	looked = len(l.recheck) > 0
	for n := min(len(l.recheck), recheckChunk); n > 0; n-- {
		a := l.recheck[len(l.recheck)-1]
		l.recheck = l.recheck[:len(l.recheck)-1]
		switch e := l.tracked[a]; {
		case e == nil:
		case !e.resolved(): // the answer to its command may be older than the change
			e.unchecked, l.unchecked = true, true
		default:
			if err := l.recheckOne(e, stamp); err != nil {
				return looked, err
			}
		}
	}
	return looked, nil
}

// recheckDue says whether the state may differ from what is tracked, beyond what recheck lists.
func (l *Ledger) recheckDue() bool {
	return l.unchecked || l.disorderSeen != l.marks.disorder.Load() || l.delayedSeen != l.delayedMark() ||
		l.expiredSeen != l.marks.expired.Load()
}

// planRecheck lists what is to be compared, at a bounded rate: everything after a disorder, messages that wait for a
// time after a change of the delayed index, and messages at the end of their life.
func (l *Ledger) planRecheck(now time.Duration, stamp queue.Stamp) {
	if !l.recheckDue() || len(l.recheck) > 0 || now < l.recheckFrom {
		return
	}
	disorder, delayed := l.marks.disorder.Load(), l.delayedMark()
	all, waiting := disorder != l.disorderSeen, delayed != l.delayedSeen
	l.disorderSeen, l.delayedSeen, l.expiredSeen = disorder, delayed, l.marks.expired.Load()
	l.unchecked, l.recheckFrom = false, now+sweepEvery
	if moved := l.marks.moved.Load(); all || l.keyed && moved != l.movedSeen {
		l.movedSeen = moved
		for _, lv := range l.levels.inOrder {
			lv.waits.outdate()
		}
	}
	for a, e := range l.tracked {
		expires := !e.live && e.expiresAt != 0 && e.expiresAt <= stamp+skewMargin
		if all || e.unchecked || expires || waiting && e.waits(stamp) && (l.keyed || e.delayed) {
			e.unchecked = false
			l.recheck = append(l.recheck, a)
		}
	}
}

// waits says whether an entry waits for a time, as the head of its key or behind the head.
func (e *entry) waits(stamp queue.Stamp) bool {
	return (e.place == placeTimed || e.place == placeBlocked) && e.notBefore > stamp
}

// delayedMark is the change mark of the delayed index where tracked entries depend on it. Without key order, only a
// reschedule matters: a message is tracked before it is due if it was redriven, or was put off at the last moment.
func (l *Ledger) delayedMark() uint64 {
	if !l.keyed {
		return l.marks.moved.Load()
	}
	return l.marks.delayed.Load()
}

func (l *Ledger) recheckOne(e *entry, stamp queue.Stamp) error {
	page, _, err := l.reader.Deliverables(l.id, e.address, 1, true)
	if err != nil {
		return err
	}
	if len(page) == 0 || page[0].Address != e.address {
		l.drop(e)
		return nil
	}
	if due := max(page[0].VisibleAt, page[0].Retry.NotBefore); e.waits(stamp) && e.notBefore != due {
		l.lift(e)
		e.expiresAt = page[0].ExpiresAt
		l.requeue(e, due)
	}
	return nil
}
