package home

import "time"

// Leave notes that a consumer has stopped. If it is the group's single active consumer, another consumer may take the
// place as soon as this consumer holds nothing. A receive that waits under the same name keeps the place. The errors
// are UnknownGroup, NotOwner and ShuttingDown.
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
	if l := g.led; l != nil && l.active != nil && l.active.name == consumer {
		l.active.seen = k.o.Boot() - activeGrace
		g.pump()
	}
	return nil
}

// vacantAt is when the single active consumer loses its place if it stays silent.
func (l *Ledger) vacantAt(now time.Duration) time.Duration {
	if a := l.active; a != nil && a.held == 0 && a.seen+activeGrace > now {
		return a.seen + activeGrace
	}
	return never // The end of a lease or of a claim serves the waiting receives.
}
