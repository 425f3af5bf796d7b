package home

import (
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// View returns what the account of a group needs from its home. A replica that is not the home, or has no ledger,
// knows nothing beyond the state.
//
// QueueStateMachine.Count reads the replicated state, and takes from the view only what that state lacks, such as the
// leases. A count therefore neither builds nor changes a ledger, and proposes nothing. A count may have to read
// messages for their keys, so Partition.Account caches expensive counts.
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
		// While nobody asks for the tokens that are left, the backlog waits for a consumer and not for the rate.
		v.Paced = v.Paced && (v.Tokens == 0 || g.waiters.n > 0)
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
	return queue.HomeView{LookAhead: uint64(queue.MaxAddress)}
}

func (l *Ledger) fill(v *queue.HomeView, now time.Duration, stamp queue.Stamp) {
	v.Serving = true
	l.fillThrottled(v, now, stamp)
	w := &l.levels.at(0).waits
	if l.keyed && (l.backlogs.lists > 0 || len(l.tracked) > lookAheadKeyed || w.inUse()) && !l.outdated() {
		l.fillHeads(v)
		due, throttled := w.tally(stamp)
		v.Unlisted = uint64(due + throttled)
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
