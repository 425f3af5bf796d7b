package reconcile

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/internal/catchup"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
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
)

// Config are the settings and callbacks of this package. host.Config documents those of the same name.
type Config struct {
	ColdAfter  time.Duration
	MaxRunning int
	// LowMemory reports whether the host is near its memory limit.
	LowMemory func() bool
	MayCool   func(shard uint64, applied queue.Index, pressed bool) (due queue.Stamp, ok bool)
	OnLeave   func(ctx context.Context, shard uint64) error
}

// Options are the parts that this package uses.
type Options struct {
	Status     *fleetview.Status
	Engine     *engine.Engine
	Storage    *storage.Storage
	Peers      *peer.Peers
	Roster     *fleetview.Roster
	Catalog    *fleetview.Client
	Standings  *quarantine.Table
	Tracker    *tracker.Tracker
	Transfer   *election.LeaderTransfer
	Heartbeats *quiesce.Heartbeats
	Summaries  *coldstart.Summaries
	Waker      *coldstart.Waker
	Scheduler  *coldstart.Scheduler
	Snapshots  *transport.SnapshotSender
	Pins       *logpin.Table
	Planner    *moves.Planner
	Runner     *lifecycle.Runner
	Failures   *lifecycle.Failures
	Isolation  *lifecycle.Isolation
	Compactor  *lifecycle.Compactor
	CatchUp    *catchup.Manager
	Config     Config
}

// New returns the Reconciler, which starts and removes replicas, and the IdleStopper, which stops idle ones. Neither
// does anything before its Run.
func New(e *env.Env, o Options) (*Reconciler, *IdleStopper) {
	mover := &moves.Mover{
		Log: e.Log, Roster: o.Roster, Standings: o.Standings, Catalog: o.Catalog, OnLeave: o.Config.OnLeave,
		Shards: ledShards{o.Engine, o.Tracker, o.Transfer, o.Snapshots}, ReportsWithin: e.Silence,
	}
	r := &Reconciler{
		Env: e, status: o.Status, engine: o.Engine, journal: o.Storage.Journal, roster: o.Roster, catalog: o.Catalog,
		standings: o.Standings, tracker: o.Tracker, failures: o.Failures, planner: o.Planner, isolation: o.Isolation,
		runner: o.Runner, catchUp: o.CatchUp, mover: mover, peers: o.Peers, summaries: o.Summaries, waker: o.Waker,
		scheduler: o.Scheduler, items: make(map[uint64]*item), marked: make(map[uint64]bool), wake: task.NewSignal(),
	}
	return r, &IdleStopper{
		Env: e, cfg: o.Config, engine: o.Engine, disk: o.Storage.Disk, store: o.Storage.Store, summaries: o.Summaries,
		roster: o.Roster, standings: o.Standings, pins: o.Pins, compactor: o.Compactor, runner: o.Runner,
		waker: o.Waker, peers: o.Peers, heartbeats: o.Heartbeats, settled: r.settled,
	}
}
