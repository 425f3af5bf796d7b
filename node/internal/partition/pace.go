package partition

import (
	"time"

	"golang.org/x/time/rate"
)

const (
	// removingShare and readingShare are the parts of one core for chores that go on at once, in µs a second. A step
	// that finds little to remove counts as reading.
	removingShare = 500_000
	readingShare  = 50_000
	// commandCost is about the CPU time in which a replica applies a full Retention.
	commandCost = 4 * time.Millisecond
	// siftCost is the same for a full step of a sift.
	siftCost = 10 * time.Millisecond
)

// Pace shares CPU time among the housekeepers of a host. Safe for concurrent use.
//
// A step is charged its read time, plus a fixed cost for each command. Waiting for a commit is free, or a busy host
// would clean up less just when it must do more.
type Pace struct{ removing, reading *rate.Limiter }

// NewPace returns a Pace that has saved up a second's share.
func NewPace() *Pace {
	return &Pace{rate.NewLimiter(removingShare, removingShare), rate.NewLimiter(readingShare, readingShare)}
}

// afterRemoving charges a step, and returns the pause before the next.
func (p *Pace) afterRemoving(now time.Time, cost time.Duration) time.Duration {
	return charge(p.removing, now, cost).DelayFrom(now)
}

// afterReading is the same for a step that has only read. That pause never puts the shard's other chores off.
func (p *Pace) afterReading(now time.Time, cost time.Duration) time.Duration {
	r := charge(p.reading, now, cost)
	if pause := r.DelayFrom(now); pause < choreEvery {
		return pause
	}
	r.CancelAt(now)
	return choreEvery
}

func charge(l *rate.Limiter, now time.Time, cost time.Duration) *rate.Reservation {
	return l.ReserveN(now, min(int(cost.Microseconds()), l.Burst()))
}
