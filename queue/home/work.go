package home

import "context"

// Work is what a home has to do for one group, at one moment.
type Work struct {
	// Behind says that the time has run out for something whose effect is not applied yet, such as a lease.
	Behind bool
	// Waiting says that the home is new, and waits for the lease of the home before it.
	Waiting bool
	// Ready says that a receive may find a message.
	Ready bool
	// InFlight counts the messages that are leased or being settled.
	InFlight int
}

// Work makes this process serve a group, looks at the clocks without waiting for a timer, and says what is left to do.
// It walks the group's tracked messages, and is meant for tests that move the clocks. Errors are those of Ack.
func (k *Keeper) Work(ctx context.Context, group string) (w Work, err error) {
	g, err := k.group(group)
	if err != nil {
		return w, err
	}
	k.marks.noteLast(k.o.Reader.Meta().Last)
	g.mu.Lock()
	defer g.mu.Unlock()
	if l := g.led; l != nil {
		l.recheckFrom = 0 // Rescheduled and redriven messages are otherwise found at a bounded rate.
		for _, lv := range l.levels.inOrder {
			lv.delays.sweepFrom = 0
		}
	}
	err = g.awaitOr(ctx, true, func() (bool, error) {
		err := g.enter()
		return g.led != nil, err
	})
	if err != nil {
		return w, err
	}
	l, now := g.led, k.o.Boot()
	w.Behind = l.outdated()
	for _, e := range l.tracked {
		if e.live || !e.resolved() {
			w.InFlight++
		}
		w.Behind = w.Behind || e.rec != nil && e.rec.own || e.live && e.overdue(now)
	}
	w.Waiting = k.gate(&g.term, now) == GateWaiting
	ready, err := l.ready(now, k.o.Stamp())
	w.Ready = ready || l.unread || l.limits.supply.answersSoon()
	return w, err
}
