package host

import (
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/bootstrap"
	"github.com/tierq/tierq/host/internal/catchup"
	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/reconcile"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// newRaftHost makes the parts that need no peer port. It touches no file.
func newRaftHost(cfg Config) *RaftHost {
	e := env.New(env.Options{
		HostID: cfg.HostID, DataDir: cfg.DataDir, Log: cfg.Logger,
		RTT: cfg.RTT, ElectionTicks: cfg.ElectionTicks, HeartbeatTicks: cfg.HeartbeatTicks,
		ProposeTimeout: cfg.ProposeTimeout, ReconcileInterval: cfg.ReconcileInterval,
		ReportInterval: cfg.ReportInterval, Silence: cfg.Silence,
	})
	h := &RaftHost{cfg: &cfg, log: e.Log, tasks: e.Tasks, env: e, status: fleetview.NewStatus(e.Log, e.Tasks)}
	self, _ := cfg.self()
	h.engine = engine.New(e, engine.Options{
		RaftAddr: self.RaftAddr, RaftListen: cfg.RaftListen, ExecWorkers: cfg.ExecWorkers, ManyShards: cfg.ManyShards,
		FarBehind: cfg.farBehind(), ReplicationBytes: cfg.Memory.ReplicationBytes,
		StateWorkers: cfg.Memory.StateWorkers, LogKind: cfg.LogKind, LogCacheBytes: cfg.Memory.LogCacheBytes,
		LogIndexBytes: cfg.Memory.LogIndexBytes, LogIdleFiles: cfg.LogIdleFiles, LowSpaceBytes: cfg.LowSpaceBytes,
		Registerer: cfg.Registerer,
	})
	h.storage = storage.New(e, storage.Options{
		Role: self.Role, Listed: cfg.listed(), Status: h.status, OnRaftAddress: h.engine.Registry().SetHost,
		OnCatalog: cfg.OnCatalog, LogKind: cfg.LogKind, MaxLogBytes: cfg.MaxLogBytes, LowSpaceBytes: cfg.LowSpaceBytes,
		NoReserve: cfg.NoReserve, BlockCacheBytes: cfg.Memory.BlockCacheBytes, MemTableBytes: cfg.Memory.MemTableBytes,
		StoreOpenFiles: cfg.StoreOpenFiles, DiskUsage: cfg.diskUsage,
	})
	h.start, h.close = sync.OnceFunc(h.startTasks), sync.OnceValue(h.release)
	return h
}

// wire makes the parts of a host whose storage is open, and gives each part the parts that it uses. A part uses only
// parts that are made before it. The few calls that go the other way are functions, which are set at the end.
func wire(h *RaftHost, peerPort net.Listener) {
	h.cold = &Cold{
		engine: h.engine, store: h.storage.Store, opening: make(chan struct{}, maxColdOpens),
		summaries: coldstart.NewSummaries(h.env, h.engine, h.storage, h.cfg.coldstart()),
	}
	certs := transport.NewCertificates(h.storage.Cache, h.cfg.RequireHostIDs)
	h.peers = newPeers(h, peerPort, certs)
	h.clock = clock.New(clock.Options{
		Log: h.log, Wall: h.cfg.WallClock, Boot: h.cfg.BootClock, Ahead: h.cfg.Ahead,
		Offsets: h.peers.ClockOffsets, ConfirmedOffsets: h.peers.ConfirmedClockOffsets,
		Single:     func() bool { return h.Catalog().Single() },
		HasOthers:  func() bool { return len(h.storage.Cache.Others()) > 0 },
		RecordedMs: int64(datadir.ReadClock(h.cfg.DataDir)),
	})
	pins, wakeCatchUp := catchup.NewPins(h.cfg.RTT), task.NewSignal()
	wireFleet(h)
	wireMessages(h, certs, pins, wakeCatchUp)
	wireReplicas(h, pins, wakeCatchUp)

	h.engine.Clock, h.engine.OnUse = h.clock, h.quiescer.Use
	h.engine.Catalog.OnPoison = func(err error) { h.failures.Poison(catalog.ShardID, err) }
	h.engine.Catalog.OnCheckpoint = h.cfg.OnCatalogCheckpoint
	h.standings.OwnDamaged = h.failures.Damaged
	h.standings.AwaitsState = h.transport.Sender.AwaitsSnapshot
	h.cold.waker.StartReplica, h.cold.waker.Revisit = h.reconciler.StartReplica, h.reconciler.Revisit
	h.transport.Sender.CanFetch = h.catchUp.Enabled
	h.transport.Receiver.OnChunk = h.catchUp.OnSnapshotChunk
	h.planner.HealsInPlace = h.catchUp.HealsInPlace
	h.runner.Revisit = h.reconciler.Revisit
}

func (c *Config) coldstart() coldstart.Config {
	return coldstart.Config{
		ColdAbove: c.ColdAbove, MaxRunning: c.MaxRunning, LowMemory: c.Memory.isLow, OnColdReport: c.OnColdReport,
	}
}

// newPeers makes the peer API. It asks parts that do not exist yet, but only once wire has returned.
func newPeers(h *RaftHost, port net.Listener, certs *transport.Certificates) *peer.Peers {
	var through func(uint64, http.RoundTripper) http.RoundTripper
	if h.cfg.Faults != nil {
		through = func(to uint64, rt http.RoundTripper) http.RoundTripper {
			return h.cfg.Faults.Peer(h.cfg.HostID, to, rt)
		}
	}
	backend := &peerBackend{h: h}
	return peer.New(peer.Config{
		HostID:       h.cfg.HostID,
		Listener:     port,
		Fleet:        h.storage.Identity.Fleet,
		Address:      h.storage.Cache.Book().PeerAddress,
		Wall:         h.cfg.WallClock,
		Boot:         h.cfg.BootClock,
		LowMemory:    h.cfg.Memory.IsLow,
		ConfirmedMs:  func() int64 { return h.clock.ConfirmedMs() },
		Backend:      backend,
		CatalogNews:  backend,
		Cold:         h.cold.summaries,
		Interval:     h.cfg.ReportInterval,
		Silence:      h.cfg.Silence,
		CommandLevel: catalog.LevelMessageMoves,
		FormatLevel:  queue.MaxFormatLevel(),
		Logger:       h.log,
		Lineage:      h.storage.Lineage,
		TLS:          h.cfg.TLS,
		Cert:         certs.CheckHost,
		SpareBytes:   h.storage.Disk.Spare,
		Headroom:     h.storage.Disk.Headroom,
		RepairAfter:  h.cfg.RepairAfter,
		Standings:    func() []peer.StandingReport { return h.isolation.Reports() },
		OnStandings:  func() { h.isolation.Wake() },
		CatchUp:      func() peer.CatchUp { return h.catchUp.Report() },
		OnCatchUp:    func() { h.catchUp.Wake() },
		Pulsing:      func(hostID uint64) bool { return h.quiescer.Heartbeats.Arrive(hostID) },
		Progress:     func() peer.Progress { return h.monitor.report() },
		Through:      through,
	})
}

// wireFleet makes the parts that know the fleet.
func wireFleet(h *RaftHost) {
	h.roster = fleetview.New(h.storage.Cache, fleetview.Options{
		Peers: h.peers, Local: h.engine, Disk: h.storage.Disk, Silence: h.cfg.Silence, Uptime: h.tasks.Uptime,
		Cold:  h.cold.summaries.ForRoster,
		Stall: max(h.cfg.Silence, time.Duration(h.cfg.ElectionTicks)*h.cfg.RTT),
	})
	h.standings = &quarantine.Table{Roster: h.roster, Local: h.engine, Peers: h.peers, MaxLag: h.cfg.farBehind()}
	h.catalog = fleetview.NewClient(h.roster, fleetview.ClientOptions{
		Peers: h.peers, Replica: h.engine.CatalogReplica(), Applied: h.engine.CatalogApplied, Listed: h.cfg.listed(),
		Timeout: h.cfg.ProposeTimeout, ReportInterval: h.cfg.ReportInterval, Standings: h.standings,
	})
	h.joiner = &bootstrap.Joiner{
		Listed: h.cfg.listed(), FirstMembers: h.cfg.catalogMembers(), DataDir: h.cfg.DataDir,
		Tick: h.cfg.RTT, ProposeTimeout: h.cfg.ProposeTimeout,
		Log: h.log, Identity: h.storage.Identity, Status: h.status, Roster: h.roster, Catalog: h.catalog,
		Peers: h.peers, Wall: h.clock.AwaitCompared, Reconcile: h.env.Reconcile,
	}
}

// wireMessages makes the parts that Raft's messages pass.
func wireMessages(h *RaftHost, certs *transport.Certificates, pins *logpin.Table, wakeCatchUp task.Signal) {
	h.tracker = tracker.New(h.env, tracker.Options{
		Engine: h.engine, Peers: h.peers, Roster: h.roster, Standings: h.standings,
	})
	elections := election.Options{
		Engine: h.engine, Peers: h.peers, Roster: h.roster, Standings: h.standings, Tracker: h.tracker,
		OnEnded: h.cfg.OnEnded, OnHandOver: h.cfg.OnHandOver,
	}
	h.crashes = election.NewCrashDetector(h.env, elections)
	h.firstElection = election.NewFirstElection(h.env, elections)
	h.transfer = election.NewLeaderTransfer(h.env, elections)
	h.quiescer = quiesce.New(h.env, quiesce.Options{
		Engine: h.engine, Peers: h.peers, Roster: h.roster, Standings: h.standings, Tracker: h.tracker,
		NoSleep: h.cfg.NoSleep, OnWake: h.cfg.OnWake,
	})
	h.monitor = &monitor{
		Env: h.env, engine: h.engine, peers: h.peers, roster: h.roster, tracker: h.tracker,
		heartbeats: h.quiescer.Heartbeats, onHealth: h.cfg.OnHealth,
	}
	wakes := coldstart.Options{
		Engine: h.engine, Peers: h.peers, Roster: h.roster, Tracker: h.tracker, Summaries: h.cold.summaries,
		Config: h.cfg.coldstart(),
	}
	h.cold.roster, h.cold.peers = h.roster, h.peers
	h.cold.waker = coldstart.NewWaker(h.env, wakes)
	h.cold.scheduler = coldstart.NewScheduler(h.env, wakes, h.cold.waker)
	h.transport = transport.New(h.env, transport.Options{
		Engine: h.engine, Storage: h.storage, Peers: h.peers, Roster: h.roster, Standings: h.standings,
		Tracker: h.tracker, Elections: election.NewObserver(h.env, elections), Quiescer: h.quiescer,
		Waker: h.cold.waker, Certificates: certs, Pins: pins, WakeCatchUp: wakeCatchUp,
		Config: transport.Config{
			TLS: h.cfg.TLS, StateWorkers: h.cfg.Memory.StateWorkers, MinFetchBytes: h.cfg.MinFetchBytes,
			Faults: h.cfg.Faults,
		},
	})
}

// wireReplicas makes the parts that start, repair and move replicas.
func wireReplicas(h *RaftHost, pins *logpin.Table, wakeCatchUp task.Signal) {
	cfg, snapshots := h.cfg, h.transport.Sender
	h.planner = &moves.Planner{
		Log: h.log, Roster: h.roster, Standings: h.standings, Catalog: h.catalog,
		CatalogPatience: cfg.CatalogPatience, CommandLevel: h.peers.CommandLevel, Warm: h.cold.Warm,
		Watch: &moves.Watch{Roster: h.roster, After: h.peers.RepairAfter},
		NowMs: func() uint64 { return uint64(h.clock.Reading().GoesBy) },
		StateBytes: func(shard uint64) uint64 {
			note, _ := h.cold.Note(shard)
			return max(snapshots.Size(shard), note.StoredBytes)
		},
	}
	h.runner, h.failures, h.isolation, h.compactor, h.spiller = lifecycle.New(h.env, lifecycle.Options{
		Engine: h.engine, Storage: h.storage, Peers: h.peers, Roster: h.roster, Standings: h.standings,
		Tracker: h.tracker, FirstElection: h.firstElection, Transfer: h.transfer, Quiescer: h.quiescer,
		Summaries: h.cold.summaries, Transport: h.transport, Planner: h.planner, Pins: pins, WakeCatchUp: wakeCatchUp,
		Config: lifecycle.Config{
			SnapshotEntries: cfg.SnapshotEntries, LowSpaceBytes: cfg.LowSpaceBytes,
			DedupFilterBytes: cfg.Memory.DedupFilterBytes, Installer: cfg.Installer,
			NoBodyReferences: cfg.NoBodyReferences, MinReferenceBytes: cfg.MinReferenceBytes, SpillAfter: cfg.SpillAfter,
			OnReplicaStarted: cfg.OnReplicaStarted, OnApplied: cfg.OnApplied, OnInstalled: cfg.OnInstalled,
			OnLastEntry: cfg.OnLastEntry, OnCheckpoint: cfg.OnCheckpoint, OnWithheld: cfg.OnWithheld,
			OnRepair: cfg.OnRepair, OnPoisoned: cfg.OnPoisoned, OnCooled: cfg.OnCooled,
			OnReplicaStopped: cfg.OnReplicaStopped, OnCatalogStarted: cfg.OnCatalogStarted, ManualHeal: cfg.ManualHeal,
		},
	})
	h.catchUp = catchup.New(h.env, catchup.Options{
		Engine: h.engine, Storage: h.storage, Peers: h.peers, Roster: h.roster, Standings: h.standings,
		Transfer: h.transfer, Snapshots: snapshots, Runner: h.runner, Failures: h.failures, Isolation: h.isolation,
		Pins: pins, Wake: wakeCatchUp, Fetcher: cfg.Fetcher, OnInstalled: cfg.OnInstalled,
	})
	h.reconciler, h.cold.stopper = reconcile.New(h.env, reconcile.Options{
		Status: h.status, Engine: h.engine, Storage: h.storage, Peers: h.peers, Roster: h.roster, Catalog: h.catalog,
		Standings: h.standings, Tracker: h.tracker, Transfer: h.transfer, Heartbeats: h.quiescer.Heartbeats,
		Summaries: h.cold.summaries, Waker: h.cold.waker, Scheduler: h.cold.scheduler, Snapshots: snapshots, Pins: pins,
		Planner: h.planner, Runner: h.runner, Failures: h.failures, Isolation: h.isolation, Compactor: h.compactor,
		CatchUp: h.catchUp,
		Config: reconcile.Config{
			ColdAfter: cfg.ColdAfter, MaxRunning: cfg.MaxRunning, LowMemory: cfg.Memory.isLow, MayCool: cfg.MayCool,
			OnLeave: cfg.OnLeave,
		},
	})
}
