package health

import "time"

const (
	// A host is overloaded if overloadRounds rounds of its monitor are each lateBy late, all within overloadWithin. One
	// long pause, such as a frozen process has, is therefore no overload.
	lateBy         = 100 * time.Millisecond
	overloadRounds = 3
	overloadWithin = 5 * time.Second
	// overloadFor is how long an overload lasts after it was last seen.
	overloadFor = 15 * time.Second
	// overloadAllowance is the part of the engine's wait that an overload explains.
	overloadAllowance = 3 * time.Second
)

// OverloadDetector notices that this host's goroutines wait long for a CPU. It judges by how late a periodic goroutine
// runs, and not by the use of the CPUs: a host can use all of them and still answer in time. All times are the host's
// uptime. The zero value is ready to use. Not safe for concurrent use.
type OverloadDetector struct {
	late  [overloadRounds]time.Duration // when the last late rounds began, the newest first; 0: there was none
	until time.Duration
}

// Take records a round that began at now, and so much later than it was due. It says whether the host is overloaded.
func (d *OverloadDetector) Take(now, delay time.Duration) (overloaded bool) {
	if delay >= lateBy {
		copy(d.late[1:], d.late[:])
		d.late[0] = now
		if oldest := d.late[overloadRounds-1]; oldest != 0 && now-oldest <= overloadWithin {
			d.until = now + overloadFor
		}
	}
	return now < d.until
}

// EngineWait returns the part of the engine's wait that counts toward a stall. The engine of an overloaded host often
// waits a second or two for a CPU. If that were a stall, equally loaded hosts would pass their leaders back and forth.
func (d *OverloadDetector) EngineWait(now, wait time.Duration) time.Duration {
	if now < d.until {
		return max(0, wait-overloadAllowance)
	}
	return wait
}
