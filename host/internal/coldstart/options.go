package coldstart

import (
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
)

// Config are the settings of this package. host.Config documents those of the same name.
type Config struct {
	ColdAbove, MaxRunning int
	// LowMemory reports whether the host is near its memory limit.
	LowMemory    func() bool
	OnColdReport func(shards []uint64)
}

// Options are the parts that a Waker and a Scheduler use.
type Options struct {
	Engine    *engine.Engine
	Peers     *peer.Peers
	Roster    *fleetview.Roster
	Tracker   *tracker.Tracker
	Summaries *Summaries
	Config    Config
}
