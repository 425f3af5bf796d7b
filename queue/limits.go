package queue

import "errors"

// configVersion3 is the version of a group configuration that ends with dispatch flags and limits. The limits are never
// all zero.
const configVersion3 = 3

// Bounds of a Rate.
const (
	MaxRateCount    = 1_000_000 // bounds the burst too
	MaxRatePeriodMs = Day
)

// Rate is a token bucket: Count hand-outs in each PeriodMs, and at most Burst at once. The zero value is no limit.
type Rate struct {
	Count    uint32
	PeriodMs uint64
	Burst    uint32 // 0: a tenth of a second's worth, and at least 1
}

// Limits slow a group's hand-outs down. Homes give them their effect, and apply only stores them. They need
// LevelLimits.
type Limits struct {
	Rate              Rate   // of the group, over all partitions
	RatePerKey        Rate   // of each key, in each partition
	MaxInFlightPerKey uint32 // 0: no limit
}

// PerKey says whether a limit applies to each key.
func (l Limits) PerKey() bool { return l.RatePerKey.Count != 0 || l.MaxInFlightPerKey != 0 }

// Validate joins every problem, each naming its field and bounds.
func (l Limits) Validate() error {
	var p problems
	l.Rate.check(&p, "Rate")
	l.RatePerKey.check(&p, "RatePerKey")
	p.between("MaxInFlightPerKey", uint64(l.MaxInFlightPerKey), 0, 10_000_000)
	return errors.Join(p...)
}

func (r Rate) check(p *problems, field string) {
	if r != (Rate{}) {
		p.between(field+".Count", uint64(r.Count), 1, MaxRateCount)
		p.between(field+".PeriodMs", r.PeriodMs, 1, MaxRatePeriodMs)
		p.between(field+".Burst", uint64(r.Burst), 0, MaxRateCount)
	}
}

// ByKey says whether the group's home tells keys apart in a queue without key order.
func (c *GroupConfig) ByKey() bool { return c.Fair || c.Limits.PerKey() }

func (l Limits) append(dst []byte) []byte {
	for _, r := range [...]Rate{l.Rate, l.RatePerKey} {
		dst = appendUint(appendUint(appendUint(dst, r.Count), r.PeriodMs), r.Burst)
	}
	return appendUint(dst, l.MaxInFlightPerKey)
}

func (d *decoder) limits() (l Limits) {
	for _, r := range [...]*Rate{&l.Rate, &l.RatePerKey} {
		*r = Rate{Count: d.uint32("rate count"), PeriodMs: d.uint64("rate period"), Burst: d.uint32("rate burst")}
	}
	l.MaxInFlightPerKey = d.uint32("max in flight per key")
	return l
}
