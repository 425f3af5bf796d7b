package clock

import (
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
)

const (
	// clockSlew says how much a shard's clock is slowed while it is ahead of the hosts' clocks. The shard's clock loses
	// one second in every clockSlew seconds, until the hosts' clocks have caught up. Setting it back at once would
	// postpone every stored delay and backoff by the whole difference.
	clockSlew = 10
	// usualLeadMs is how far a shard's clock may be ahead of a host's although all hosts agree.
	usualLeadMs = 1000
	// commitSlackMs is how far a host's timestamps may stay ahead of the shard's clock that was just applied. Without
	// the slack, each commit would set the timestamps back by its own latency, and a busy shard's clock would nearly
	// stop.
	commitSlackMs = 250
)

func slewed(ms queue.Stamp) queue.Stamp { return ms - ms/clockSlew }

// ShardClock continues a shard's replicated clock between commands. It advances with boot time, slowed by clockSlew.
// The zero value is ready to use, and safe for concurrent use.
type ShardClock struct {
	mu      sync.Mutex
	applied queue.Stamp
	clock   queue.Stamp
	at      time.Duration // the time since boot at which s.clock was set
}

// Observe records the value that the shard's replicated clock has in the replica's state. The argument at is the
// present time since boot.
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

// now returns the shard's clock at a boot time, or 0 if the shard has applied no timestamp.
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
	// Stamp is the timestamp for the shard's next command. TTLs and delays expire by it.
	Stamp queue.Stamp
	// Wall is the time of day, with which a user's due time is compared.
	Wall queue.Stamp
	// Latest is the latest time that may be correct. The TTL of a new message counts from Latest, so the message does
	// not expire early if the clock is later corrected forwards.
	Latest queue.Stamp
	// Suspect says that Wall may be far ahead, because the machine has just booted. A delay must not count from Wall
	// then, or its message would wait for as long as the clock is wrong.
	Suspect bool
	// The caller sets OldLevel if the shard's format level is below queue.LevelKeep. A host that runs an older version
	// may then stamp the shard's commands. Such a host does not slow the shard's clock while that clock is ahead.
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

// shardTime combines a host's time with a shard's clock. Until the host has compared its clock with another host's, it
// does not move the shard's clock forward to its own time. Its own time may be far ahead, and a shard's clock can never
// be set back.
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

// InDoubt reports whether the right time may be much later than t.Stamp, because the hosts' clocks are disputed.
func (t ShardTime) InDoubt() bool { return t.Latest > t.Stamp+usualLeadMs }

// After returns a timestamp that the shard reaches when d has passed, and not sooner.
func (t ShardTime) After(d time.Duration) queue.Stamp {
	ms := queue.Stamp(d.Milliseconds())
	if t.Lead() == 0 {
		return max(t.Stamp, t.Wall) + ms
	}
	return t.At(t.Wall + ms)
}

// At returns a timestamp that the shard reaches at a time of day, and not sooner. It returns 0 if that time has passed.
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
