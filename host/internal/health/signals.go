package health

import "time"

// Signals are what a Judge knows of one host. The fields after Measured are the host's own measurements, and are zero
// if its report is not current, or if its version does not send them.
type Signals struct {
	Host    uint64
	Witness bool
	// Heard and Answers are those of Condition.
	Heard, Answers bool
	// Process names the host's process. Another process has another number.
	Process uint64
	// Pulses says that the host's version sends pulses, and reports whom it misses.
	Pulses bool
	// Reported says that the host's last report is current.
	Reported bool
	// Measured says that this report has the host's Work.
	Measured bool

	Work
	// NoPulse and NoReport name the hosts of which nothing arrives at the host's Raft port and its peer port.
	NoPulse, NoReport []uint64
	// Relays has the hosts whose peer port the host reaches only through a third host, each with that host.
	Relays map[uint64]uint64
	// RoundTrips has the round trips to the other hosts' Raft ports. Those below SlowRoundTrip may be left out.
	RoundTrips map[uint64]time.Duration
	// Lossy names the hosts to whose Raft port many of the host's packets are lost, by a LossMeter.
	Lossy []uint64
}

// Work is how a host's disk and engine get on.
type Work struct {
	// DiskWait is the age of the oldest write that has not ended.
	DiskWait time.Duration
	// EngineWait is how long the Raft engine has stood still.
	EngineWait time.Duration
	// WriteTime is how long the latest durable writes took.
	WriteTime time.Duration
}

// wait is how long the host has stood still.
func (w Work) wait() time.Duration { return max(w.DiskWait, w.EngineWait) }

// diskTime is how long a write takes at least.
func (w Work) diskTime() time.Duration { return max(w.DiskWait, w.WriteTime) }
