package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host/internal/catchup"
	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/storage"
)

// The public names that the parts under internal define. Every exported field and method of an aliased type is public
// too, and `make compat-api` guards it.

type (
	// Pending is a proposal in flight. Its method Wait returns the outcome, and must be called once.
	Pending = engine.Pending
	// Membership lists the replicas of a shard by role, with the host of each.
	Membership = engine.Membership
	// LogMarks are the commit index, the last index and the snapshot index of a replica's Raft log.
	LogMarks = engine.LogMarks
	// Registry tells dragonboat the host of each replica, and the address of each host.
	Registry = engine.Registry
	// SoftSetting is one of dragonboat's tuning variables, with its default and its value in this process.
	SoftSetting = engine.SoftSetting

	// ClockReading is a host's wall clock, and the result of its comparison with the other hosts.
	ClockReading = clock.Reading
	// ShardTime is the present for one shard. Its methods turn delays and due times into the shard's stamps.
	ShardTime = clock.ShardTime

	// Standing says whether a full replica is quarantined, disputed or unproven. The zero value is a sound replica.
	Standing = storage.Standing

	// Fetcher copies a shard's state from other hosts into a stage of the store, beside Raft.
	Fetcher = catchup.Fetcher
	// FetchOrder is the request to a Fetcher.
	FetchOrder = catchup.FetchOrder
	// Fetched describes the complete and durable stage that a Fetcher has written.
	Fetched = catchup.Fetched
	// CatchUpStats counts a host's fetches, heals and streamed snapshots, for metrics.
	CatchUpStats = catchup.Stats
)

// LeastLogBytes is the smallest Config.MaxLogBytes.
const LeastLogBytes = storage.LeastLogBytes

// The bounds of a host on the wakes that calls ask for. A call beyond them is refused with BACKPRESSURE.
const (
	// WakesPerSecond is the most wakes that begin in a second.
	WakesPerSecond = coldstart.WakesPerSecond
	// MaxWaitingWakes is the most wakes that wait or are under way, and MaxTenantWakes the most of one tenant.
	MaxWaitingWakes = coldstart.MaxWaitingWakes
	MaxTenantWakes  = coldstart.MaxTenantWakes
)

// Errors of Registry.Resolve. The engine drops the message, and Raft sends it again.
var (
	ErrUnknownReplica = engine.ErrUnknownReplica
	ErrUnknownHost    = engine.ErrUnknownHost
)

// NewRegistry returns a Registry that knows no host.
func NewRegistry() *Registry { return engine.NewRegistry() }

// Target returns the UUID by which dragonboat names a host. Host ids begin at 1.
func Target(hostID uint64) string { return engine.Target(hostID) }

// ParseTarget returns the host that a target names. It accepts exactly what Target returns for ids from 1.
func ParseTarget(target string) (hostID uint64, err error) { return engine.ParseTarget(target) }

// ApplySoftSettings tunes dragonboat for few shards or many, for the whole process, and returns the settings. Open
// calls it. It changes nothing and returns an error if another host of the process has the other profile, or if a
// variable has an unexpected value.
func ApplySoftSettings(manyShards bool) ([]SoftSetting, error) {
	return engine.ApplySoftSettings(manyShards)
}

// CheckStraySettings returns an error if dir, the process's working directory, holds one of dragonboat's settings
// files. The engine loads such a file silently, which could make the data directory unreadable.
func CheckStraySettings(dir string) error { return engine.CheckStraySettings(dir) }

// AdoptHostname moves dragonboat's data in dir to this machine's present hostname, and returns the former name, or ""
// if nothing was moved. The caller must hold the lock of the data directory, and the engine must be closed. After a
// crash or an error, the next call completes the move.
func AdoptHostname(dir string) (former string, err error) { return engine.AdoptHostname(dir) }

// EngineGatherer returns the Raft engine's own series (dragonboat_*), which are one set for the process. All are
// untyped. A replica's series end when the replica stops.
func EngineGatherer() prometheus.Gatherer { return engine.Gatherer() }
