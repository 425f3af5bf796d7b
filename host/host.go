package host

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/bootstrap"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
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
	service
	start func()
	close func() error

	// Made by newRaftHost.
	status  *fleetview.Status
	engine  *engine
	storage *storage

	// Made by wire, once the data directory is read and the peer port is bound.
	peers      *peer.Peers
	clock      *Clock
	roster     *fleetview.Roster
	catalog    *fleetview.Client
	joiner     *bootstrap.Joiner
	standings  *quarantine.Table
	copies     *copies
	sleep      *sleep
	monitor    *monitor
	endings    *endings
	handover   *handover
	transports *transports
	troubles   *troubles
	planner    *moves.Planner
	isolation  *isolation
	cutter     *logCutter
	runner     *runner
	catchUp    *catchUp
	reconciler *reconciler
	cold       *Cold
}

// service is what every part of a host has.
type service struct {
	cfg       *Config // never changes
	log       *zap.Logger
	tasks     *task.Group
	reconcile task.Signal // asks the reconciler for a round
}

// Open opens the data directory of a host. Each of its errors is one line that says what to do, and leaves nothing
// open.
func Open(cfg Config) (_ *RaftHost, err error) {
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	h := newRaftHost(cfg)
	residents.add(h.engine.resident)
	defer func() {
		if err != nil {
			tellRefusal(h.peers, err)
			err = errors.Join(explainFullDisk(err, cfg.DataDir), h.release())
		}
	}()
	if err := h.openParts(); err != nil {
		return nil, err
	}
	if err := errors.Join(h.joiner.CheckFleet(h.tasks.Context()), h.joiner.CheckAlone(h.tasks.Context())); err != nil {
		return nil, err
	}
	h.isolation.enforce()
	recovery := logRecovery{storage: h.storage, engine: h.engine, peers: h.peers, joiner: h.joiner}
	return h, recovery.openEngine(engineHooks{
		raftEvents:   &raftEvents{h},
		systemEvents: &systemEvents{h},
		transports:   h.transports,
		segmentBytes: h.storage.disk.logBound().segmentBytes(),
		isFull:       h.roster.IsFull,
		needed:       h.copies.needed,
		onLastEntry:  h.runner.lastEntry,
		onSpace:      h.storage.disk.onSpace,
		onDamage:     h.storage.suspectLog,
	})
}

// newRaftHost makes the parts that need no peer port. It touches no file.
func newRaftHost(cfg Config) *RaftHost {
	s := service{cfg: &cfg, log: cfg.Logger, tasks: task.NewGroup(), reconcile: task.NewSignal()}
	h := &RaftHost{service: s, status: fleetview.NewStatus(s.log, s.tasks), engine: newEngine(s)}
	h.storage = newStorage(s, h.status, h.engine.registry.SetHost)
	h.engine.resident = &resident{log: s.log, fleet: h.storage.identity.Fleet}
	h.start, h.close = sync.OnceFunc(h.startTasks), sync.OnceValue(h.release)
	return h
}

// openParts reads the data directory, binds the peer port, and makes all parts. The engine stays closed.
func (h *RaftHost) openParts() error {
	err := h.storage.open(func(inBlock func(shard uint64) bool, repair func() error) error {
		return h.isolation.guardRepair(inBlock, repair)
	})
	if err != nil {
		return err
	}
	listener := h.cfg.PeerListener
	if listener == nil {
		self, _ := h.cfg.self()
		address := cmp.Or(h.cfg.PeerListen, self.PeerAddr)
		if listener, err = network.Listen(address); err != nil {
			return inUse("peer", address, err)
		}
	}
	wire(h, listener)
	return nil
}

// Start begins the host's work: it serves the peer API, forms or joins the fleet, and runs what the catalog says. It
// returns at once; AwaitReady waits.
func (h *RaftHost) Start() { h.start() }

func (h *RaftHost) startTasks() {
	h.cold.waker.open()
	h.peers.Start()
	h.tasks.Go(h.joiner.Run)
	h.tasks.Go(h.catalog.Follow)
	h.tasks.Go(h.troubles.run)
	h.tasks.Go(h.troubles.blameDamage)
	h.tasks.Go(h.reconciler.run)
	h.tasks.Go(h.reconciler.forgetShards)
	h.tasks.Go(func(ctx context.Context) {
		h.roster.FindHosts(ctx, func() {
			h.handover.relieveLeaders()
			h.planner.Watch.Look()
		})
	})
	h.tasks.Go(h.endings.run)
	h.tasks.Go(h.transports.inbound.run)
	h.tasks.Go(h.storage.disk.keepReserve)
	h.tasks.Go(h.cutter.trim)
	h.tasks.Go(func(ctx context.Context) { h.storage.lineage.keep(ctx, h.storage.cache, h.peers) })
	h.tasks.Go(h.storage.freeDamagedLogs)
	h.tasks.Go(h.isolation.run)
	h.tasks.Go(h.catchUp.run)
	h.tasks.Go(h.monitor.run)
	h.tasks.Go(func(ctx context.Context) { h.clock.keepRecord(ctx, h.cfg.DataDir, h.log) })
	h.tasks.Go(h.sleep.watch)
	h.tasks.Go(h.sleep.pulses.run)
	h.tasks.Go(h.cold.cooler.run)
	h.tasks.Go(h.cold.rouser.run)
}

// Close stops the host's replicas and releases everything. It may be called more than once, and before Start.
func (h *RaftHost) Close() error { return h.close() }

// release closes what is open. The background work ends before the engine, because that work calls the engine.
func (h *RaftHost) release() (err error) {
	defer residents.remove(h.engine.resident)
	h.tasks.Stop()
	h.engine.catalogMachine.Release()
	if h.peers != nil {
		err = h.peers.Close()
	}
	h.engine.awaitTasks()
	if h.engine.nodeHost != nil {
		h.runner.stopAll()
		h.engine.gate.close()
		h.engine.nodeHost.Close()
	}
	return errors.Join(err, h.storage.close())
}

// HostID returns this host's id.
func (h *RaftHost) HostID() uint64 { return h.cfg.HostID }

// Clock returns this host's time.
func (h *RaftHost) Clock() *Clock { return h.clock }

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
