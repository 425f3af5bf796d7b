package engine

import (
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/peer"
)

// idleness records when a running replica was last needed. Its times are durations since the host's start.
type idleness struct {
	applied atomic.Int64 // when the replica started, or last applied an entry
	// touched is when a call or a message last needed the replica. BeginStop sets it to stopping (-1) when the replica
	// is about to go cold.
	touched atomic.Int64
	rest    atomic.Uint32
}

const (
	stopping = -1
	// touchGrain is the least time between two updates of idleness.touched. Most calls on a busy replica therefore only
	// read that field.
	touchGrain = 10 * time.Millisecond
)

// Touch records that a call or a message needs the replica, which keeps the replica from going cold for about a second.
// It returns false if the replica is already stopping.
func (r *Replica) Touch(now time.Duration) bool {
	i := &r.idle
	for {
		was := i.touched.Load()
		if was == stopping || now-time.Duration(was) < touchGrain || i.touched.CompareAndSwap(was, int64(now)) {
			return was != stopping
		}
	}
}

// TouchedAt returns the uptime of the last Touch. It is negative once BeginStop has succeeded.
func (r *Replica) TouchedAt() time.Duration { return time.Duration(r.idle.touched.Load()) }

// AppliedAt returns the uptime at which the replica last applied an entry, or else was started.
func (r *Replica) AppliedAt() time.Duration { return time.Duration(r.idle.applied.Load()) }

// BeginStop makes every later Touch fail, and returns true. The argument is an earlier result of TouchedAt. If a Touch
// has come since then, BeginStop changes nothing and returns false. A call therefore either keeps the replica running,
// or learns that the replica goes cold.
func (r *Replica) BeginStop(touched time.Duration) bool {
	return r.idle.touched.CompareAndSwap(int64(touched), stopping)
}

// Stopping reports whether BeginStop has succeeded.
func (r *Replica) Stopping() bool { return r.idle.touched.Load() == stopping }

// Rest says whether the replica is busy, is idle, or has been idle for long enough to go cold. This host reports that
// to the other hosts.
func (r *Replica) Rest() peer.Rest { return peer.Rest(r.idle.rest.Load()) }

// SetRest records whether the replica is busy, idle, or ready to go cold.
func (r *Replica) SetRest(rest peer.Rest) { r.idle.rest.Store(uint32(rest)) }
