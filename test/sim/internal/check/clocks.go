package check

import "time"

// Clocks knows when each machine's wall clock was wrong. The zero value is ready.
type Clocks struct {
	wrong []*wrongClock
}

type wrongClock struct {
	machine string
	offset  time.Duration
	until   time.Time // zero while the clock is wrong
}

// Set takes a machine's new offset from the true time.
func (c *Clocks) Set(machine string, offset time.Duration, now time.Time) {
	for _, w := range c.wrong {
		if w.machine == machine && w.until.IsZero() {
			w.until = now
		}
	}
	if offset != 0 {
		c.wrong = append(c.wrong, &wrongClock{machine: machine, offset: offset})
	}
}

// Spread returns by how much a wait that began at since may end early: the slowest clock of that time may have begun
// the wait, and the fastest may end it.
func (c *Clocks) Spread(since time.Time) time.Duration {
	var ahead, behind time.Duration
	for _, w := range c.wrong {
		if w.until.IsZero() || !w.until.Before(since) {
			ahead, behind = max(ahead, w.offset), max(behind, -w.offset)
		}
	}
	return ahead + behind
}
