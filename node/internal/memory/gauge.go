package memory

import (
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// Shares of the limit, in percent.
const (
	// residentPercent is what the collector aims at for the whole process. The rest is for what the process allocates
	// during a collection, and for the kernel's buffers.
	residentPercent = 84
	// A host refuses new work above lowPercent, and takes it again below easedPercent.
	lowPercent   = 70
	easedPercent = 60
)

// settleTime is how long the use must stay below lowPercent to end the refusals, if it does not reach easedPercent. A
// host whose normal use lies between the two would otherwise refuse for ever.
const settleTime = 3 * time.Second

// Gauge says whether the process is near its limit. One goroutine calls Observe, and any may call the other methods.
// A nil Gauge is never low.
type Gauge struct {
	limit Limit
	used  atomic.Uint64
	low   atomic.Bool
	times atomic.Uint64

	highAt time.Time // when the use was last above lowPercent
}

// NewGauge returns a gauge for a limit that is not zero.
func NewGauge(l Limit) *Gauge { return &Gauge{limit: l} }

// LowBytes is the use above which a host with this limit refuses new work.
func (l Limit) LowBytes() uint64 { return l.Bytes / 100 * lowPercent }

// Observe takes the memory that a collection could not free, and reports whether IsLow has changed.
func (g *Gauge) Observe(used uint64, now time.Time) (changed bool) {
	g.used.Store(used)
	low := g.low.Load()
	switch {
	case used > g.limit.LowBytes():
		low, g.highAt = true, now
	case used < g.limit.Bytes/100*easedPercent, now.Sub(g.highAt) >= settleTime:
		low = false
	}
	if changed = g.low.Swap(low) != low; changed && low {
		g.times.Add(1)
	}
	return changed
}

// IsLow says whether the host must refuse new work.
func (g *Gauge) IsLow() bool { return g != nil && g.low.Load() }

// Used returns the last observed use.
func (g *Gauge) Used() uint64 { return g.used.Load() }

// Times returns how often the host has begun to refuse.
func (g *Gauge) Times() uint64 { return g.times.Load() }

// Refusal is the answer to new work of a kind, such as "publishes", while a host is low on memory.
func Refusal(hostID uint64, kind string) *code.Error {
	e := code.New(code.Backpressure, "host %d is near its memory limit, so %s are refused while consumers go on: "+
		"repeat after a pause, or give the host more memory", hostID, kind)
	e.RetryAfterMs = 500
	return e
}
