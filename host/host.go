package host

import (
	"cmp"
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/bootstrap"
	"github.com/tierq/tierq/host/internal/catchup"
	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/reconcile"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/network"
)

// RaftHost runs the replicas of one host: many shards on one NodeHost. Its methods may be called from any goroutine,
// and fail with SHUTTING_DOWN after Close.
//
// Open takes the data directory, the ports and the NodeHost. Nothing runs before Start, so the caller can first put the
// host where its callbacks find it, and register its services on Peers.
type RaftHost struct {
	// The host only opens and closes its parts, and passes calls on to them (DESIGN.md#parts).
	cfg   *Config // never changes
	log   *zap.Logger
	tasks *task.Group
	env   *env.Env // what all parts share; log and tasks are its own
	start func()
	close func() error

	// Made by newRaftHost.
	status  *fleetview.Status
	engine  *engine.Engine
	storage *storage.Storage

	// Made by wire, once the data directory is read and the peer port is bound.
	peers         *peer.Peers
	clock         *clock.Clock
	roster        *fleetview.Roster
	catalog       *fleetview.Client
	joiner        *bootstrap.Joiner
	standings     *quarantine.Table
	tracker       *tracker.Tracker
	quiescer      *quiesce.Quiescer
	monitor       *monitor
	crashes       *election.CrashDetector
	firstElection *election.FirstElection
	transfer      *election.LeaderTransfer
	transport     *transport.Factory
	failures      *lifecycle.Failures
	planner       *moves.Planner
	isolation     *lifecycle.Isolation
	compactor     *lifecycle.Compactor
	spiller       *lifecycle.Spiller
	runner        *lifecycle.Runner
	catchUp       *catchup.Manager
	reconciler    *reconcile.Reconciler
	cold          *Cold
}

// Open opens the data directory of a host. Each of its errors is one line that says what to do, and leaves nothing
// open.
func Open(cfg Config) (_ *RaftHost, err error) {
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	h := newRaftHost(cfg)
	h.engine.Register(h.storage.Identity.Fleet)
	defer func() {
		if err != nil {
			storage.TellRefusal(h.peers, err)
			err = errors.Join(storage.ExplainFullDisk(err, cfg.DataDir), h.release())
		}
	}()
	if err := h.openParts(); err != nil {
		return nil, err
	}
	if err := errors.Join(h.joiner.CheckFleet(h.tasks.Context()), h.joiner.CheckAlone(h.tasks.Context())); err != nil {
		return nil, err
	}
	h.isolation.Enforce()
	return h, h.storage.OpenEngine(h.engine, engine.Hooks{
		RaftEvents:   &raftEvents{h},
		SystemEvents: &systemEvents{h},
		Transports:   h.transport,
		IsFull:       h.roster.IsFull,
		Needed:       h.tracker.FollowersNeeded,
		OnLastEntry:  h.runner.OnLastEntry,
	}, h.peers, h.joiner)
}

// openParts reads the data directory, binds the peer port, and makes all parts. The engine stays closed.
func (h *RaftHost) openParts() error {
	err := h.storage.Open(func(inBlock func(shard uint64) bool, repair func() error) error {
		return h.isolation.GuardRepair(inBlock, repair)
	})
	if err != nil {
		return err
	}
	listener := h.cfg.PeerListener
	if listener == nil {
		self, _ := h.cfg.self()
		address := cmp.Or(h.cfg.PeerListen, self.PeerAddr)
		if listener, err = network.Listen(address); err != nil {
			return engine.BindError("peer", address, err)
		}
	}
	wire(h, listener)
	return nil
}

// Start begins the host's work: it serves the peer API, forms or joins the fleet, and runs what the catalog says. It
// returns at once; AwaitReady waits.
func (h *RaftHost) Start() { h.start() }

func (h *RaftHost) startTasks() {
	h.cold.waker.Open()
	h.peers.Start()
	h.tasks.Go(h.joiner.Run)
	h.tasks.Go(h.catalog.Follow)
	h.tasks.Go(h.failures.Run)
	h.tasks.Go(h.failures.ScrubOnFault)
	h.tasks.Go(h.reconciler.Run)
	h.tasks.Go(h.reconciler.ForgetShards)
	h.tasks.Go(func(ctx context.Context) {
		h.roster.FindHosts(ctx, func() {
			h.transfer.TakeFromUnreachable()
			h.planner.Watch.Look()
		})
	})
	h.tasks.Go(h.crashes.Run)
	h.tasks.Go(h.transfer.TakeFromBadLinks)
	h.tasks.Go(h.transfer.GiveCatalogBack)
	h.tasks.Go(h.transport.Receiver.Run)
	h.tasks.Go(h.storage.Disk.KeepReserve)
	h.tasks.Go(func(ctx context.Context) {
		h.storage.Disk.WatchStore(ctx, func() uint64 { s, _ := h.StoreHealth(); return s.DiskBytes })
	})
	h.tasks.Go(h.compactor.Run)
	h.tasks.Go(h.spiller.Run)
	h.tasks.Go(func(ctx context.Context) { h.storage.Lineage.Run(ctx, h.storage.Cache, h.peers) })
	h.tasks.Go(h.storage.FreeDamagedLogs)
	h.tasks.Go(h.isolation.Run)
	h.tasks.Go(h.catchUp.Run)
	h.tasks.Go(h.monitor.run)
	h.tasks.Go(func(ctx context.Context) { h.clock.Record(ctx, h.cfg.DataDir, h.log) })
	h.tasks.Go(h.quiescer.Watch)
	h.tasks.Go(h.quiescer.Heartbeats.Run)
	h.tasks.Go(h.cold.stopper.Run)
	h.tasks.Go(h.cold.scheduler.Run)
}

// Close stops the host's replicas and releases everything. It may be called more than once, and before Start.
func (h *RaftHost) Close() error { return h.close() }

// release closes what is open. The background work ends before the engine, because that work calls the engine.
func (h *RaftHost) release() (err error) {
	defer h.engine.Unregister()
	h.tasks.Stop()
	h.engine.Catalog.Release()
	if h.peers != nil {
		err = h.peers.Close()
	}
	h.engine.AwaitTasks()
	if h.engine.IsOpen() {
		h.runner.StopAll()
		h.engine.Close()
	}
	return errors.Join(err, h.storage.Close())
}

// HostID returns this host's id.
func (h *RaftHost) HostID() uint64 { return h.cfg.HostID }

// Clock returns this host's time.
func (h *RaftHost) Clock() *Clock { return (*Clock)(h.clock) }

// Peers returns the host's side of the peer API, on which other packages register their services before Start.
func (h *RaftHost) Peers() *peer.Peers { return h.peers }

// AwaitReady returns nil once the fleet is formed and this host is registered in its catalog. It returns a *code.Error
// when ctx ends, or the fleet does not take this host.
func (h *RaftHost) AwaitReady(ctx context.Context) error { return h.status.AwaitReady(ctx) }

// Refused is closed when the fleet refuses this host for good: the host was removed, or its data directory is not the
// one that the fleet knows. A damaged record in the log closes it too. Refusal then says why and what to do, and the
// host should be closed.
func (h *RaftHost) Refused() <-chan struct{} { return h.status.Refused() }

// Refusal is valid once Refused is closed.
func (h *RaftHost) Refusal() error { return h.status.Refusal() }

// EngineGatherer returns the engine's series for this host's metrics page. It has none while a host of another fleet is
// open in the process: the series name shards and replicas but no fleet, so they would show the other fleet's state.
func (h *RaftHost) EngineGatherer() prometheus.Gatherer { return h.engine.Gatherer() }
