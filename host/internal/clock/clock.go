package clock

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// wallInterval is how often the wall clock is read again.
	wallInterval = 10 * time.Second
	// wallAgreement is the greatest difference at which two wall clocks count as equal.
	wallAgreement = 500 * time.Millisecond
	// wallStep is the greatest step of the wall clock that a host accepts while no other host can be asked.
	wallStep = time.Hour
	// skewedReads is how often the wall clock is read while it is refused or disputed.
	skewedReads = time.Second
	// noticedStep is the step of the wall clock that is compared at once. After a correction of the clock, the delays
	// of new messages would otherwise count from the wrong time until the next reading.
	noticedStep = 100 * time.Millisecond
)

// Clock is a host's time. Durations use boot time. Wall time is the last accepted reading of the machine's clock, plus
// the boot time that has passed since. A step of the machine's clock therefore has no effect until it has been compared
// with the other hosts' clocks. Safe for concurrent use.
type Clock struct {
	wall func() time.Time
	boot func() time.Duration

	ahead func() time.Duration // Options.Ahead; may be nil

	mu         sync.Mutex
	accepted   int64         // the last accepted reading of the wall clock, in Unix ms
	at         time.Duration // the time since boot at which c.accepted was read
	nextRead   time.Duration // boot time of the next reading
	lastRead   int64         // the wall clock less the time since boot at the last reading, in ms
	skewed     bool
	tolerated  time.Duration // the offset to the other hosts that an operator has accepted
	agreement  agreement
	confirmed  bool // a majority or an operator has confirmed the accepted time
	overridden bool // an operator has accepted the time, and no majority has agreed since
	// While the clocks are disputed, the correct time lies between these two offsets from the accepted time.
	earliest, latest time.Duration

	waitUntil time.Time // when AwaitCompared stops waiting

	peers          func() []time.Duration
	confirmedPeers func() []time.Duration // Options.ConfirmedOffsets
	single         func() bool            // one host holds the whole catalog
	hasOthers      func() bool            // the catalog or the configuration lists another host
	start          clockStart

	// onSkew, if set, is called under mu whenever the wall clock is refused, or accepted again.
	onSkew func(refused bool)
	// onDispute, if set, is called under mu whenever a dispute of the clocks begins or ends.
	onDispute func(disputed bool)
}

// Options are the sources of a Clock. All but Ahead are required.
type Options struct {
	Log *zap.Logger
	// Wall and Boot read the machine's wall clock, and the time since its boot.
	Wall func() time.Time
	Boot func() time.Duration
	// Ahead returns how far a test has advanced time.
	Ahead func() time.Duration
	// Offsets returns how far the wall clock of each other reachable host is ahead of this host's. ConfirmedOffsets
	// returns such offsets too, but of each host's confirmed time (see Clock.ConfirmedMs) instead of its wall clock.
	Offsets, ConfirmedOffsets func() []time.Duration
	// Single reports whether one host holds the whole catalog, and HasOthers whether any other host is known.
	Single, HasOthers func() bool
	// RecordedMs is the last confirmed time that an earlier process wrote to disk, in Unix ms, or 0.
	RecordedMs int64
}

// New returns a clock that trusts the machine's wall clock until another host can be asked.
func New(o Options) *Clock {
	c := newClock(o.Wall, o.Boot, o.Offsets)
	c.ahead, c.confirmedPeers, c.single, c.hasOthers = o.Ahead, o.ConfirmedOffsets, o.Single, o.HasOthers
	c.onSkew = func(refused bool) { logSkew(o.Log, refused) }
	c.onDispute = func(disputed bool) { logDispute(o.Log, disputed) }
	c.start.recorded = o.RecordedMs
	return c
}

// newClock returns a clock that trusts the wall clock until another host can be asked. peers returns how far the wall
// clock of each other reachable host is ahead of this host's.
func newClock(wall func() time.Time, boot func() time.Duration, peers func() []time.Duration) *Clock {
	c := &Clock{wall: wall, boot: boot, peers: peers}
	c.accepted, c.at = wall().UnixMilli(), boot()
	c.nextRead, c.start.boot = c.at, c.at
	c.hasOthers = func() bool { return !c.single() }
	c.confirmedPeers, c.single = func() []time.Duration { return nil }, func() bool { return true }
	return c
}

// Boot returns the time since boot, for leases, deadlines and waits.
func (c *Clock) Boot() time.Duration { return c.boot() }

// LeaseClock returns the clock of leases: boot time, which Options.Ahead advances as a suspend of the machine would.
func (c *Clock) LeaseClock() func() time.Duration {
	if c.ahead == nil {
		return c.boot
	}
	return func() time.Duration { return c.boot() + c.ahead() }
}

// Wall returns the accepted wall time. While the clocks are disputed, that is the earliest time that may be correct.
// Wall fails with CLOCK_SKEW while this host's clock differs from the fleet's.
func (c *Clock) Wall() (queue.Stamp, error) {
	t, err := c.now()
	return t.earliest, err
}

// Compared returns the same time as Wall, for operations that cannot be undone. Unlike Wall, it also fails until the
// clock has been compared with another host's.
//
// Schedules, SQS retention, move tasks and the removal of expired tokens use it.
func (c *Clock) Compared() (queue.Stamp, error) {
	t, err := c.now()
	if t.uncompared {
		if !c.hasOthers() {
			return 0, code.New(code.ClockSkew, "the machine has just booted, and its clock is far from the last "+
				"recorded time: repeat the call %v after the boot, or see RB-17 of the runbook", clockSyncWait)
		}
		return 0, code.New(code.ClockSkew, "this host has not compared its clock with another host's yet: "+
			"repeat the call, or ask another host")
	}
	return t.earliest, err
}

// hostTime is the range in which the correct time lies. If uncompared is set, no other host has checked that range.
type hostTime struct {
	earliest, latest queue.Stamp
	uncompared       bool
	// suspect says that the machine has just booted, that no other host has checked its clock, and that the clock is
	// far ahead of the time which an earlier process wrote to disk.
	suspect  bool
	recorded queue.Stamp // the last confirmed time of an earlier process; 0 if there is none
}

func (c *Clock) now() (hostTime, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.boot()
	step := c.wall().UnixMilli() - now.Milliseconds() - c.lastRead
	if now >= c.nextRead || max(step, -step) > noticedStep.Milliseconds() {
		c.readLocked(now)
	}
	if c.skewed {
		return hostTime{}, code.New(code.ClockSkew, "%s", code.ClockSkew.Info().Text)
	}
	earliest, doubt := c.stampLocked(now), queue.Stamp((c.latest - c.earliest).Milliseconds())
	t := hostTime{earliest: earliest, latest: earliest + doubt}
	if t.uncompared = c.agreement == clockUncompared; t.uncompared {
		_, t.suspect = c.start.suspects(c.accepted, now)
		t.recorded = queue.Stamp(c.start.recorded)
	}
	return t, nil
}

// ConfirmedMs returns the present in Unix ms, counted from the last confirmed reading, or 0 if no reading is confirmed.
// The other hosts use it to settle a dispute.
func (c *Clock) ConfirmedMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.confirmed {
		return 0
	}
	return c.accepted + (c.boot() - c.at).Milliseconds()
}

func (c *Clock) stampLocked(now time.Duration) queue.Stamp {
	if c.ahead != nil {
		now += c.ahead()
	}
	return queue.Stamp(c.accepted + (now - c.at + c.earliest).Milliseconds())
}

// readLocked reads the wall clock, compares it with the other hosts' clocks, and decides which time the host uses.
//
// This host estimates another host's clock from the time that the other host last reported, plus the boot time that has
// passed since. A jump of this host's wall clock does not change that estimate, so the next reading detects the jump.
// The estimate ignores a response that took more than 400 ms, unless it is that host's first response.
func (c *Clock) readLocked(now time.Duration) {
	wall, others := c.wall().UnixMilli(), c.peers()
	c.lastRead = wall - now.Milliseconds()
	step, wasSkewed, wasDisputed := c.stepLocked(wall, now), c.skewed, c.agreement == clockDisputed
	c.agreement, c.earliest, c.latest = clockAgreed, 0, 0
	confirms := false
	switch low, high := medians(append(slices.Clone(others), 0)); {
	case len(others) == 0:
		c.skewed, confirms = c.judgeAloneLocked(wall, now, step)
		if !confirms && !c.confirmed {
			c.agreement = clockUncompared
		}
	case hasMajority(others):
		c.skewed, c.tolerated, c.overridden, confirms = false, 0, false, true
	case agrees(low, 0) || agrees(high, 0): // In a tie, the host whose clock has stepped is wrong.
		c.skewed, c.agreement = step.Abs() > wallAgreement, clockDisputed
	default:
		c.skewed = c.tolerated == 0 || !agrees(nearer(low, high), c.tolerated)
		c.confirmed, c.overridden, confirms = false, !c.skewed, true
	}
	if !c.skewed && (confirms || !c.confirmed) {
		c.accepted, c.at, c.confirmed, step = wall, now, confirms, 0
	}
	disputed := c.agreement == clockDisputed
	if disputed && !c.skewed && !c.overridden {
		confirmed := c.confirmedPeers()
		if c.confirmed {
			confirmed = append(confirmed, -step)
		}
		earliest, latest := possibleTimes(others, confirmed)
		c.earliest, c.latest = earliest+step, latest+step
	}
	c.nextRead = now + c.pauseLocked()
	if c.onSkew != nil && c.skewed != wasSkewed {
		c.onSkew(c.skewed)
	}
	if c.onDispute != nil && disputed != wasDisputed {
		c.onDispute(disputed)
	}
}

// pauseLocked returns the time until the next reading of the wall clock.
func (c *Clock) pauseLocked() time.Duration {
	switch {
	case c.agreement == clockUncompared:
		return 0
	case c.skewed || c.agreement == clockDisputed:
		return skewedReads
	}
	return wallInterval
}

// logSkew logs that the wall clock is refused, or accepted again.
func logSkew(log *zap.Logger, refused bool) {
	if refused {
		log.Warn("this host's clock differs from the fleet's: the host ignores its clock, and refuses calls",
			event.Is("clock"), zap.Bool("refused", true))
		return
	}
	log.Info("this host's clock agrees with the fleet's again", event.Is("clock"), zap.Bool("refused", false))
}

// stepLocked returns how far the wall clock has jumped since the last accepted reading, measured against boot time.
func (c *Clock) stepLocked(wall int64, now time.Duration) time.Duration {
	return time.Duration(wall-c.accepted)*time.Millisecond - (now - c.at)
}

func agrees(offset, with time.Duration) bool { return (offset - with).Abs() <= wallAgreement }

// Reading is the machine's wall clock, and the result of its comparison with the other hosts.
type Reading struct {
	Wall queue.Stamp // the machine's wall clock
	// GoesBy is the time that this host writes into timestamps. If Refused is set, it is the time that the host would
	// write.
	GoesBy  queue.Stamp
	Offset  time.Duration // how far the median of the reachable hosts, this one included, is ahead of Wall
	Asked   int           // the number of other hosts that are reachable
	Refused bool          // the wall clock is not accepted, and calls fail with CLOCK_SKEW
	// Disputed says that the reachable hosts' clocks differ, and that no majority decides.
	Disputed bool
}

// Reading reads the wall clock again, and returns it with the result of the comparison.
func (c *Clock) Reading() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, others := c.boot(), c.peers()
	c.readLocked(now)
	return Reading{
		Wall: queue.Stamp(c.wall().UnixMilli()), GoesBy: c.stampLocked(now),
		Offset: nearer(medians(append(others, 0))), Asked: len(others), Refused: c.skewed,
		Disputed: c.agreement == clockDisputed,
	}
}

// Accept makes the host use its wall clock as it is, on an operator's order. The order holds until this process ends,
// or until the offset between this host's clock and the other hosts' clocks changes.
func (c *Clock) Accept() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.accepted, c.at, c.skewed = c.wall().UnixMilli(), c.boot(), false
	c.tolerated, c.earliest, c.latest = 0, 0, 0
	c.agreement, c.confirmed, c.overridden = clockAgreed, true, true
	if offset := nearer(medians(append(c.peers(), 0))); !agrees(offset, 0) {
		c.tolerated = offset
	}
	c.nextRead, c.lastRead = c.at+wallInterval, c.accepted-c.at.Milliseconds()
}

// Skewed reports whether this host's clock differs from the fleet's.
func (c *Clock) Skewed() bool {
	_, err := c.Wall()
	return err != nil
}

// medians sorts offsets, and returns the two middle values. For an odd number of offsets, both are the median.
func medians(offsets []time.Duration) (low, high time.Duration) {
	slices.Sort(offsets)
	n := len(offsets)
	return offsets[(n-1)/2], offsets[n/2]
}

// nearer returns whichever of two offsets from this host's clock is closer to zero.
func nearer(low, high time.Duration) time.Duration {
	if low.Abs() < high.Abs() {
		return low
	}
	return high
}
