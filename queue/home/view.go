package home

import (
	"slices"
	"time"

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
		g.led.fill(&v, k.o.Boot(), k.o.Stamp())
	}
	g.mu.Unlock()
	slices.Sort(v.Held)
	slices.Sort(v.Requeued)
	slices.Sort(v.Heads)
	return v
}

// ViewWithoutHome is the view of a group that no ledger serves.
func ViewWithoutHome(o queue.QueueOptions) queue.HomeView {
	if o.Ordering == queue.OrderKey {
		return queue.HomeView{LookAhead: lookAheadKeyed + readAhead, ReadsOn: true}
	}
	return queue.HomeView{LookAhead: lookAhead}
}

func (l *Ledger) fill(v *queue.HomeView, now time.Duration, stamp queue.Stamp) {
	v.Serving, v.Stalled = true, l.stalled(now, stamp)
	l.fillThrottled(v, now, stamp)
	if l.keyed && (l.backlogs.lists > 0 || len(l.tracked) > lookAheadKeyed) && !l.outdated() {
		l.fillHeads(v)
	}
	for a, e := range l.tracked {
		switch {
		case e.live:
			v.Held = append(v.Held, a)
		case e.round > 0 && e.place == placeBlocked && !e.unmet:
			v.Requeued = append(v.Requeued, a)
		}
	}
}

// fillHeads spares the count the messages behind the heads of keys.
func (l *Ledger) fillHeads(v *queue.HomeView) {
	for a, e := range l.tracked {
		if e.chain == nil {
			v.Heads = append(v.Heads, a)
		}
	}
	for _, c := range l.chains {
		v.Heads = append(v.Heads, c.first())
	}
	v.ReadTo = l.levels.at(0).scan
	v.LookAhead += uint64(len(v.Heads))
}

// stalled says whether messages that cannot be handed out keep the ledger from reading others.
func (l *Ledger) stalled(now time.Duration, stamp queue.Stamp) bool {
	stuck := func(lv *level) bool { return !l.mayRead(lv) && l.hasUnread(lv, stamp) }
	ready := func(lv *level) bool { return lv.hasReady(stamp) }
	return slices.ContainsFunc(l.levels.inOrder, stuck) && !slices.ContainsFunc(l.levels.inOrder, ready) &&
		!l.outdated() && len(l.dry) == 0 && l.nextKeyOpens() > now
}
