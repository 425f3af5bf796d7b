package logbuffer

import "time"

const (
	// maxWait bounds a caller's wait for one line.
	maxWait = 100 * time.Millisecond
	// Beyond the first maxWait, callers wait for one part in waitShare of the time.
	waitShare = 50
)

// allowance is how long callers may still wait for their lines. A bound for each line alone would let an output that
// is slow, but not blocked, delay every caller. The zero value is a full allowance.
type allowance struct {
	spent   time.Duration // in [0, maxWait]
	updated time.Time
}

func (a *allowance) left(now time.Time) time.Duration {
	a.spent, a.updated = max(a.spent-now.Sub(a.updated)/waitShare, 0), now
	return maxWait - a.spent
}

func (a *allowance) spend(waited time.Duration) { a.spent = min(a.spent+waited, maxWait) }
