package home

import (
	"slices"

	"github.com/tierq/tierq/queue"
)

// View returns what the account of a group needs from its home. A replica that is not the home, or has no ledger,
// knows nothing beyond the state.
func (k *Keeper) View(id queue.GroupID) queue.HomeView {
	v := ViewWithoutHome(k.o.Reader.Meta().Options)
	k.mu.Lock()
	g := k.groups[id]
	k.mu.Unlock()
	if g == nil {
		return v
	}
	g.mu.Lock()
	if g.refresh(); g.led != nil {
		g.led.fill(&v, k.o.Stamp())
	}
	g.mu.Unlock()
	slices.Sort(v.Held)
	slices.Sort(v.Requeued)
	return v
}

// ViewWithoutHome is the view of a group that no ledger serves.
func ViewWithoutHome(o queue.QueueOptions) queue.HomeView {
	if o.Ordering == queue.OrderKey {
		return queue.HomeView{LookAhead: lookAheadKeyed + readAhead} // The last page may reach beyond the bound.
	}
	return queue.HomeView{LookAhead: lookAhead}
}

func (l *Ledger) fill(v *queue.HomeView, stamp queue.Stamp) {
	v.Serving, v.Stalled = true, l.stalled(stamp)
	for a, e := range l.tracked {
		switch {
		case e.live:
			v.Held = append(v.Held, a)
		case e.round > 0 && e.place == placeBlocked && !e.unmet:
			v.Requeued = append(v.Requeued, a)
		}
	}
}

// stalled says whether messages that cannot be handed out keep the ledger from reading others.
func (l *Ledger) stalled(stamp queue.Stamp) bool {
	if !l.full() || l.outdated() || l.hasNoisy() || l.fresh.size > 0 || l.due.size > 0 {
		return false
	}
	if e := l.timed.peek(); e != nil && e.wake() <= stamp {
		return false
	}
	return l.scan <= queue.Address(l.marks.last.Load()) || !l.keyed && stamp >= l.dueAt
}
