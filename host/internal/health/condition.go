// Package health judges the hosts of a fleet by their progress (DESIGN.md). Each host measures its own
// disk and links with a [Meter], and reports the [Signals]. Each host's [Judge] applies the same rules to all reports,
// and every decision about a host reads the resulting [Condition].
//
// The package asks no clock and makes no call. The scenario files in testdata specify its rules.
package health

import "time"

// State is what the fleet holds of a host. All hosts that hear each other come to the same state.
type State uint8

const (
	// Healthy: the host keeps up with the other hosts.
	Healthy State = iota
	// Slow: the host works, but its disk or most of its links are much slower than those of the other hosts.
	Slow
	// Stalled: the host answers, but its disk or its Raft engine stands still.
	Stalled
	// CutOff: the host runs, but its links with at least half of the fleet are cut.
	CutOff
	// Gone: no host hears the host.
	Gone
)

func (s State) String() string {
	return [...]string{"healthy", "slow", "stalled", "cut-off", "gone"}[s]
}

// Cause names the part that makes a host slow, stalled or cut off.
type Cause string

// The causes.
const (
	Disk   Cause = "disk"
	Engine Cause = "engine" // Raft's steps or the apply of entries stand still, and no write is waiting
	Links  Cause = "links"
)

// Condition is the judgement of one host. The zero value is a healthy host that is not heard.
type Condition struct {
	State State
	// Cause is set for a sick host.
	Cause Cause
	// Delay is how long a stalled host has stood still, or how long a write or a round trip of a slow host takes.
	Delay time.Duration
	// Recovering says that the host is healthy, but was sick a short time ago.
	Recovering bool
	// Silent says that no host gets the host's reports. Such a host is gone, or cut off if its pulses still arrive.
	Silent bool

	// The other fields are the contact of the judging host with this host. A host is in contact with itself.

	// Heard says that the host's reports or answers arrive, directly or through a third host.
	// Heard decides whose reports count: for leaders of other shards, format levels, standings, quota shares, clocks,
	// the catalog's version and log compaction. It also decides which hosts a survey or a shutdown calls.
	Heard bool
	// Awaited says that the host is not heard, but the judging host has only just started.
	Awaited bool
	// Answers says that calls reach the host's peer port.
	Answers bool
	// Linked says that the Raft link between the two hosts is not cut.
	Linked bool
}

// Sick says whether the host runs, and should give its leaders and homes to a healthy host.
//
// Sick and Recovering decide the assignment of leaders and homes (node/internal/assign). Automatic repair and the
// replacement of a voter of the catalog use Roster.Absent instead.
func (c Condition) Sick() bool { return c.State != Healthy && c.State != Gone }

// Works says whether the host is heard, and is not stalled. A stalled host counts for as little as a dead one.
//
// Works decides a publish's wait for copies, quorum states, strict queues, sleep, /health, /readyz, a shutdown's wait
// for a copy, and rebalancing.
func (c Condition) Works() bool { return c.Heard && c.State != Stalled }

// Reachable says whether the host works, and Raft links it with the judging host.
//
// Reachable decides a leader's successor, the sources of a catch-up, the targets and steps of moves, and the serving
// replica in a quarantine or dispute.
func (c Condition) Reachable() bool { return c.Works() && c.Linked }

// Up is Reachable, but takes an awaited host to work.
//
// Up decides whether a cold shard elects, wakes and stops.
func (c Condition) Up() bool { return (c.Works() || c.Awaited) && c.Linked }

// Down says whether the host should get no new replica: it is silent, stalled or cut off.
//
// Down decides the placement and the first election of new shards, and rebuilds.
func (c Condition) Down() bool { return !c.Works() && !c.Awaited || c.State == CutOff }
