package home

import "time"

// Leave notes that a consumer has stopped. If it is the group's single active consumer, another consumer may take the
// place as soon as this consumer holds nothing. The errors are UnknownGroup, NotOwner and ShuttingDown.
func (k *Keeper) Leave(group, consumer string) error {
	g, err := k.group(group)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.enter(); err != nil {
		return err
	}
	l := g.led
	if l == nil || l.active == nil || l.active.name != consumer {
		return nil
	}
	// A forwarded poll may end later than its stream, and would keep the place.
	for w := g.waiters.first; w != nil; {
		next := w.next
		if w.take.consumer == consumer {
			g.dismiss(w)
		}
		w = next
	}
	l.active.seen = k.o.Boot() - activeGrace
	g.pump()
	return nil
}

// vacantAt is when the single active consumer loses its place if it stays silent.
func (l *Ledger) vacantAt(now time.Duration) time.Duration {
	if a := l.active; a != nil && a.held == 0 && a.seen+activeGrace > now {
		return a.seen + activeGrace
	}
	return never // The end of a lease or of a claim serves the waiting receives.
}
