package clock

import (
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
)

const (
	// clockSlew sets the pace at which a shard's clock that is ahead comes back: that clock loses one second in so
	// many. A step back would hold up every stored delay and backoff by the whole lead.
	clockSlew = 10
	// usualLeadMs is the lead that the differences between agreeing hosts can give a shard's clock.
	usualLeadMs = 1000
	// commitSlackMs is how far a host's stamps may stay ahead of a clock that was just applied. Without the slack each
	// commit would set the stamps back by its duration, and a busy shard's clock would nearly stop.
	commitSlackMs = 250
)

func slewed(ms queue.Stamp) queue.Stamp { return ms - ms/clockSlew }

// ShardClock runs on from a shard's applied clock, by boot time and slowed by clockSlew.
type ShardClock struct {
	mu      sync.Mutex
	applied queue.Stamp
	clock   queue.Stamp
	at      time.Duration // boot time of clock
}

// Observe takes up a clock that was applied at a boot time.
func (s *ShardClock) Observe(applied queue.Stamp, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if applied <= s.applied {
		return
	}
	s.applied = applied
	if own := s.nowLocked(at); own < applied {
		s.clock, s.at = applied, at
	} else if own > applied+commitSlackMs {
		s.clock, s.at = applied+commitSlackMs, at
	}
}

// now returns 0 if the shard has applied no stamp.
func (s *ShardClock) now(boot time.Duration) queue.Stamp {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nowLocked(boot)
}

func (s *ShardClock) nowLocked(boot time.Duration) queue.Stamp {
	if s.clock == 0 {
		return 0
	}
	return s.clock + slewed(queue.Stamp(max(boot-s.at, 0).Milliseconds()))
}

// ShardTime is the present for one shard. The three times are equal while all clocks are right.
type ShardTime struct {
	// Stamp is the time for the shard's next command. Lives and delays end by it.
	Stamp queue.Stamp
	// Wall is the time of day, with which a user's due time is compared.
	Wall queue.Stamp
	// Latest is the latest time that may be right. New lives begin there, so a corrected clock shortens none.
	Latest queue.Stamp
	// Suspect says that Wall may be far ahead, because the machine has just booted. A delay must not count from Wall
	// then, or its message would wait for as long as the clock is wrong.
	Suspect bool
	// OldLevel is for the caller to set below queue.LevelKeep. A host of an earlier version may then stamp commands,
	// and such a host keeps up the lead of the shard's clock.
	OldLevel bool
}

// TimeOf returns the present for a shard. shard is nil if no replica of the shard runs on this host. The error is
// CLOCK_SKEW while this host's clock differs from the fleet's.
func (c *Clock) TimeOf(shard *ShardClock) (ShardTime, error) {
	t, err := c.now()
	if err != nil {
		return ShardTime{}, err
	}
	var stamp queue.Stamp
	if shard != nil {
		stamp = shard.now(c.Boot())
	}
	return shardTime(t, stamp), nil
}

// shardTime combines a host's time with a shard's clock.
func shardTime(t hostTime, shard queue.Stamp) ShardTime {
	out := ShardTime{Stamp: max(t.earliest, shard), Latest: max(t.latest, shard), Suspect: t.suspect}
	out.Wall = min(out.Stamp, t.latest)
	switch {
	case t.uncompared && shard != 0:
		out.Stamp = shard
	case t.uncompared && t.recorded != 0: // The shard is new, or its replica has yet to replay the shard's clock.
		out.Stamp = min(out.Stamp, t.recorded)
	}
	return out
}

// Lead returns how far the shard's clock is ahead of the hosts', or 0 if that is no more than usual.
func (t ShardTime) Lead() time.Duration {
	if t.Stamp <= t.Wall+usualLeadMs {
		return 0
	}
	return time.UnixMilli(int64(t.Stamp)).Sub(time.UnixMilli(int64(t.Wall)))
}

// InDoubt says whether the right time may be much later than Stamp.
func (t ShardTime) InDoubt() bool { return t.Latest > t.Stamp+usualLeadMs }

// After returns a stamp that the shard reaches when d has passed, and not sooner.
func (t ShardTime) After(d time.Duration) queue.Stamp {
	ms := queue.Stamp(d.Milliseconds())
	if t.Lead() == 0 {
		return max(t.Stamp, t.Wall) + ms
	}
	return t.At(t.Wall + ms)
}

// At returns a stamp that the shard reaches at a time of day, and not sooner; 0 if that time has passed.
func (t ShardTime) At(wall queue.Stamp) queue.Stamp {
	if wall < min(t.Stamp, t.Wall) {
		return 0
	}
	wait := wall - min(wall, t.Wall)
	switch {
	case t.Lead() == 0:
		return max(wall, t.Stamp+slewed(wait))
	case t.OldLevel:
		return t.Stamp + wait
	}
	return max(wall, t.Stamp+min(wait, slewed(wait)+commitSlackMs))
}
