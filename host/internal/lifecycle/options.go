package lifecycle

import (
	"time"

	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
)

// Config are the settings and callbacks of this package. host.Config and host.MemoryConfig document each of them.
type Config struct {
	SnapshotEntries, LowSpaceBytes uint64
	DedupFilterBytes               int64
	Installer                      replica.Installer
	ManualHeal, NoBodyReferences   bool
	MinReferenceBytes              int
	SpillAfter                     time.Duration

	OnReplicaStarted func(shard uint64, replica queue.ReplicaID, r queue.Reader)
	OnApplied        func(shard uint64, a queue.Applied)
	OnInstalled      func(shard uint64)
	OnLastEntry      func(shard uint64, replica queue.ReplicaID, index queue.Index, term uint64)
	OnCheckpoint     func(shard uint64, replica queue.ReplicaID, index queue.Index, s *store.Snapshot)
	OnWithheld       func(shard uint64, replica queue.ReplicaID, r queue.Reader, withheld bool)
	OnRepair         func(shards []uint64) (done func())
	OnPoisoned       func(shard uint64, err error)
	OnCooled         func(shard uint64)
	OnReplicaStopped func(shard uint64)
	OnCatalogStarted func(replica queue.ReplicaID)
}

// Options are the parts that this package uses.
type Options struct {
	Engine        *engine.Engine
	Storage       *storage.Storage
	Peers         *peer.Peers
	Roster        *fleetview.Roster
	Standings     *quarantine.Table
	Tracker       *tracker.Tracker
	FirstElection *election.FirstElection
	Transfer      *election.LeaderTransfer
	Quiescer      *quiesce.Quiescer
	Summaries     *coldstart.Summaries
	Transport     *transport.Factory
	Planner       *moves.Planner
	// Pins is the table of the logs that must not be compacted, because a replica fetches a state.
	Pins *logpin.Table
	// WakeCatchUp is notified when a replica of this host may need a heal.
	WakeCatchUp task.Signal
	Config      Config
}

// New returns a Runner, and the Failures, Isolation, Compactor and Spiller that the Runner uses. The caller must call
// the Run method of each of these four, and set Runner.Revisit.
func New(e *env.Env, o Options) (*Runner, *Failures, *Isolation, *Compactor, *Spiller) {
	cfg, s := &o.Config, o.Storage
	failures := &Failures{
		Env: e, cfg: cfg, engine: o.Engine, store: s.Store, storeFaults: s.StoreFaults, wakeCatchUp: o.WakeCatchUp,
		wake: task.NewSignal(), stopped: map[uint64]*failure{}, damages: map[uint64]queue.ReplicaID{},
	}
	isolation := &Isolation{
		Env: e, cfg: cfg, engine: o.Engine, verdicts: s.Verdicts, disk: s.Disk, journal: s.Journal, peers: o.Peers,
		roster: o.Roster, standings: o.Standings, tracker: o.Tracker, transfer: o.Transfer, planner: o.Planner,
		wakeCatchUp: o.WakeCatchUp, wake: task.NewSignal(), unsaved: map[datadir.ReplicaKey]bool{},
	}
	compactor := &Compactor{
		Env: e, cfg: cfg, engine: o.Engine, disk: s.Disk, peers: o.Peers, roster: o.Roster, pins: o.Pins,
	}
	spiller := &Spiller{
		Env: e, cfg: cfg, engine: o.Engine, storage: s, roster: o.Roster, summaries: o.Summaries, failures: failures,
	}
	runner := &Runner{
		Env: e, cfg: cfg, engine: o.Engine, disk: s.Disk, journal: s.Journal, store: s.Store, roster: o.Roster,
		standings: o.Standings, tracker: o.Tracker, quiescer: o.Quiescer, firstElection: o.FirstElection,
		inbound: o.Transport.Receiver, outbound: o.Transport.Sender, summaries: o.Summaries,
		failures: failures, isolation: isolation, compactor: compactor, spiller: spiller,
	}
	failures.stop = runner.Stop
	return runner, failures, isolation, compactor, spiller
}
