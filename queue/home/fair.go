package home

import (
	"cmp"
	"time"

	"github.com/tierq/tierq/queue"
)

// Fair dispatch. Messages of quiet keys go in their usual order. Those of a noisy key are set aside, and go when no
// other message is ready. DESIGN.md#fair-dispatch has the reasons.

const (
	// noisyAfter is after how many hand-outs of quiet keys a noisy key has a turn, so that none starves.
	noisyAfter = 16
	// maxBacklogBytes bounds the backlogs of one group. A noisy key counts as flowBytes beside its addresses.
	maxBacklogBytes = 8 << 20
	flowBytes       = 256
	// newestSpan is how many of the newest messages are read first while the scan crosses a noisy backlog.
	newestSpan = 4 * readAhead
	// entryBytes is about what a tracked message costs.
	entryBytes = 256
)

// setFair begins or ends fair dispatch. Leases from before the beginning count for no key.
func (l *Ledger) setFair(on bool) {
	switch {
	case on == (l.flows != nil):
	case on:
		l.flows = &flows{byKey: map[flowKey]*flow{}}
		for _, e := range l.tracked {
			if e.live {
				e.flow = 0
			}
		}
	default:
		l.forgetBacklogs()
		for _, e := range l.tracked {
			if e.place == placeAside {
				l.lift(e)
				l.putBack(e)
			}
		}
		l.flows = nil
	}
}

// forgetBacklogs empties the backlogs, and turns the scan back so that it finds their messages again.
func (l *Ledger) forgetBacklogs() {
	if l.flows == nil {
		return
	}
	for _, f := range l.flows.byKey {
		if a := f.aside; a != nil && !a.rest.empty() {
			l.scan, a.rest = min(l.scan, a.rest.head.first), backlog{}
			l.flows.changed(f)
		}
	}
	l.flows.bytes = 0
}

// noisyFlow returns the flow of a key if the key is noisy, else nil.
func (l *Ledger) noisyFlow(key flowKey) *flow {
	if l.flows == nil || key == 0 {
		return nil
	}
	if f := l.flows.byKey[key]; l.flows.isNoisy(f, l.leased) {
		return f
	}
	return nil
}

// hasNoisy says whether messages were set aside.
func (l *Ledger) hasNoisy() bool { return l.flows != nil && len(l.flows.noisy) > 0 }

// backlogWeight is the memory of the backlogs, counted in tracked messages.
func (l *Ledger) backlogWeight() int {
	if l.flows == nil {
		return 0
	}
	return (l.flows.bytes + len(l.flows.noisy)*flowBytes) / entryBytes
}

// crowded says whether a fair group has used half of its look-ahead. The other half is for quiet keys.
func (l *Ledger) crowded() bool { return len(l.tracked)-l.leased >= lookAhead/2 || l.full() }

// mayPassNoisy says whether a read may go on behind what was set aside. The reads of one take are bounded then, as the
// take has messages to hand out.
func (l *Ledger) mayPassNoisy() bool {
	if !l.hasNoisy() {
		return true
	}
	weight := l.backlogWeight()
	return l.pages < maxPages && weight < maxBacklogBytes/entryBytes && (weight < shortPage || l.pressure() == relaxed)
}

// passOver sets aside a message that the scan has met, if its key is noisy. The first page of a key is tracked, and so
// needs no second read.
func (l *Ledger) passOver(d *queue.Deliverable, now time.Duration, stamp queue.Stamp) bool {
	if l.flows == nil || len(d.Key) == 0 {
		return false
	}
	f := l.noisyFlow(flowKeyOf(d.Key))
	if f == nil || l.tracked[d.Address] != nil {
		return false
	}
	if a := f.aside; (a == nil || a.rest.empty() && len(a.entries.items) < l.pageSize()) && !l.crowded() {
		l.admitAside(f, d, now, stamp)
		return true
	}
	rest := &l.flows.asideOf(f).rest
	before := len(rest.runs)
	rest.push(d.Address)
	l.flows.bytes += len(rest.runs) - before
	return true
}

// newestDue says whether the newest messages should be read before the next page of the scan.
func (l *Ledger) newestDue(last queue.Address) bool {
	return l.hasNoisy() && l.flows.barren && l.fresh.size == 0 && l.pages < maxPages &&
		l.scan+newestSpan < last && l.flows.newest <= last
}

// readNewest tracks the messages of quiet keys in a page of the newest ones. The scan comes to that page later, so
// what is skipped here is not lost.
func (l *Ledger) readNewest(last queue.Address, now time.Duration, stamp queue.Stamp) error {
	l.pages++
	page, next, err := l.scanPage(max(l.flows.newest, last-newestSpan+1))
	if err != nil {
		return err
	}
	for i := range page {
		if d := &page[i]; !d.Delayed() && l.noisyFlow(flowKeyOf(d.Key)) == nil {
			l.discover(d, now, stamp)
		}
	}
	l.flows.newest = cmp.Or(next, last+1)
	return nil
}

// admitAside tracks a message of a noisy key.
func (l *Ledger) admitAside(f *flow, d *queue.Deliverable, now time.Duration, stamp queue.Stamp) {
	if d.HasRetry {
		l.admit(d, false, now, stamp) // its pick sets it aside
		return
	}
	e := l.track(d, stamp)
	e.flow = f.key
	l.flows.asideOf(f).entries.push(e)
}

// liftAside takes an entry out of what its key has set aside.
func (l *Ledger) liftAside(e *entry) {
	f := l.flows.byKey[e.flow]
	f.aside.entries.remove(e)
	l.flows.changed(f)
}

// pickFair is pick in a fair group.
func (l *Ledger) pickFair(now time.Duration, stamp queue.Stamp) (*entry, error) {
	if l.flows.picked = nil; l.flows.passed >= noisyAfter {
		if e, err := l.pickNoisy(now, stamp); e != nil || err != nil {
			return e, err
		}
	}
	for {
		e, err := l.pickInOrder(now, stamp)
		if err != nil {
			return nil, err
		}
		if e == nil {
			return l.pickNoisy(now, stamp)
		}
		f := l.noisyFlow(e.flow)
		if f == nil {
			return e, nil
		}
		l.flows.asideOf(f).entries.push(e)
	}
}

// pickNoisy takes a message of the noisy key that has the fewest leases.
func (l *Ledger) pickNoisy(now time.Duration, stamp queue.Stamp) (*entry, error) {
	had := l.hasNoisy()
	for reads := 0; l.hasNoisy() && reads < maxPages; reads++ {
		f := l.flows.noisy[0]
		if f.aside.entries.peek() == nil && l.crowded() {
			if f = l.trackedNoisy(); f == nil {
				return nil, nil
			}
		}
		if e := f.aside.entries.peek(); e != nil {
			l.lift(e)
			l.flows.picked = e
			return e, nil
		}
		if err := l.refill(f, now, stamp); err != nil {
			return nil, err
		}
	}
	l.unread = l.unread || had // the backlogs held only finished or retrying messages so far
	return nil, nil
}

// trackedNoisy finds a noisy key that has a tracked message; nil if there is none.
func (l *Ledger) trackedNoisy() *flow {
	for _, f := range l.flows.noisy {
		if f.aside.entries.peek() != nil {
			return f
		}
	}
	return nil
}

// refill tracks the first messages of a key's backlog, and removes those from the backlog that were finished meanwhile.
func (l *Ledger) refill(f *flow, now time.Duration, stamp queue.Stamp) error {
	rest := &f.aside.rest
	page, next, err := l.reader.Deliverables(l.id, rest.head.first, rest.span(l.pageSize()), true)
	if err != nil {
		return err
	}
	before := len(rest.runs)
	for i := range page {
		d := &page[i]
		if rest.skipTo(d.Address); !rest.empty() && rest.head.first == d.Address && l.tracked[d.Address] == nil {
			l.admitAside(f, d, now, stamp)
		}
	}
	if next == 0 {
		next = queue.MaxAddress + 1
	}
	rest.skipTo(next)
	l.flows.bytes += len(rest.runs) - before
	l.flows.changed(f)
	return nil
}

// scout reads on behind the noisy keys between receives, until the scan finds a message of a quiet key. It says
// whether it has read anything.
func (l *Ledger) scout(now time.Duration, stamp queue.Stamp) (read bool, err error) {
	for l.pages = 0; l.hasNoisy() && (l.fresh.size == 0 || l.flows.barren) && stamp != 0; read = true {
		if more, err := l.readAhead(now, stamp); err != nil || !more {
			return read && err == nil, err
		}
	}
	return read, nil
}

// describeNoisy adds what was set aside.
func (l *Ledger) describeNoisy(s *GroupStats) {
	if l.flows == nil {
		return
	}
	s.NoisyKeys = len(l.flows.noisy)
	for _, f := range l.flows.noisy {
		s.More = s.More || !f.aside.rest.empty()
	}
}
