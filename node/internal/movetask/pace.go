package movetask

import "time"

const (
	// stepEvery is the least time between two steps of a fast task.
	stepEvery = 100 * time.Millisecond
	// mostSaved is the most time that a task makes up for in one step.
	mostSaved = 250 * time.Millisecond
)

// pace spreads messages evenly over time. A message is moved after its share of time, never before.
type pace struct {
	each time.Duration // the share of one message
	paid time.Time     // the shares of the moved messages reach until here
}

func newPace(rate uint32, now time.Time) pace {
	return pace{each: time.Second / time.Duration(rate), paid: now}
}

// next is when the next step is due.
func (p *pace) next() time.Time { return p.paid.Add(max(p.each, stepEvery)) }

// burst is the most messages of one step.
func (p *pace) burst() int { return max(int(mostSaved/p.each), 1) }

// allowed returns how many messages may be moved now.
func (p *pace) allowed(now time.Time) int {
	if oldest := now.Add(-max(mostSaved, p.each+stepEvery)); p.paid.Before(oldest) {
		p.paid = oldest
	}
	return min(int(now.Sub(p.paid)/p.each), p.burst())
}

func (p *pace) spend(messages int) { p.paid = p.paid.Add(time.Duration(messages) * p.each) }
