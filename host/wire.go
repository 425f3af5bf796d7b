package host

import (
	"net"
	"net/http"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/bootstrap"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// wire makes the parts of a host whose storage is open, and gives each part the parts that it uses. A part uses only
// parts that are made before it. The few calls that go the other way are functions, which are set at the end.
func wire(h *RaftHost, peerPort net.Listener) {
	h.cold = &Cold{engine: h.engine, notes: newNotes(h.service, h.engine, h.storage)}
	h.peers = newPeers(h, peerPort)
	h.clock = newClock(h.cfg.WallClock, h.cfg.BootClock, h.peers.ClockOffsets)
	h.clock.ahead = h.cfg.Ahead
	h.clock.onSkew = func(refused bool) { logSkew(h.log, refused) }
	h.clock.onDispute = func(disputed bool) { logDispute(h.log, disputed) }
	h.clock.confirmedPeers = h.peers.ConfirmedClockOffsets
	h.clock.single = func() bool { return h.Catalog().Single() }
	h.clock.hasOthers = func() bool { return len(h.storage.cache.Others()) > 0 }
	h.clock.start.recorded = int64(datadir.ReadClock(h.cfg.DataDir))
	wireFleet(h)
	wireMessages(h)
	wireReplicas(h)

	h.cold.waker.start, h.cold.waker.revisit = h.reconciler.startReplica, h.reconciler.revisit
	h.engine.clock = h.clock
	h.engine.use = h.sleep.use
	h.engine.catalogMachine.OnPoison = func(err error) {
		h.troubles.stuck(catalog.ShardID, &trouble{err: err, forGood: true})
	}
	h.standings.OwnDamaged = h.troubles.damaged
	h.standings.AwaitsState = h.transports.outbound.awaitsState
	h.transports.outbound.canFetch = h.catchUp.able
	h.transports.inbound.onChunk = h.catchUp.streamArrives
	h.troubles.stop = h.runner.stop
	h.runner.revisit = h.reconciler.revisit
	h.planner.HealsInPlace = h.catchUp.healsInPlace
}

// newPeers makes the peer API. It asks parts that do not exist yet, but only once wire has returned.
func newPeers(h *RaftHost, port net.Listener) *peer.Peers {
	var through func(uint64, http.RoundTripper) http.RoundTripper
	if h.cfg.Faults != nil {
		through = func(to uint64, rt http.RoundTripper) http.RoundTripper {
			return h.cfg.Faults.Peer(h.cfg.HostID, to, rt)
		}
	}
	certs, backend := &certificates{h.cfg, h.storage.cache}, &peerBackend{h: h}
	return peer.New(peer.Config{
		HostID:       h.cfg.HostID,
		Listener:     port,
		Fleet:        h.storage.identity.Fleet,
		Address:      h.storage.cache.Book().PeerAddress,
		Wall:         h.cfg.WallClock,
		Boot:         h.cfg.BootClock,
		LowMemory:    h.cfg.Memory.IsLow,
		ConfirmedMs:  func() int64 { return h.clock.confirmedMs() },
		Backend:      backend,
		CatalogNews:  backend,
		Cold:         h.cold.notes,
		Interval:     h.cfg.ReportInterval,
		Silence:      h.cfg.Silence,
		CommandLevel: catalog.LevelKeep,
		FormatLevel:  queue.MaxFormatLevel(),
		Logger:       h.log,
		Lineage:      h.storage.lineage,
		TLS:          h.cfg.TLS,
		Cert:         certs.checkHost,
		SpareBytes:   h.storage.disk.Spare,
		RepairAfter:  h.cfg.RepairAfter,
		Standings:    func() []peer.StandingReport { return h.isolation.reports() },
		OnStandings:  func() { h.isolation.poke() },
		CatchUp:      func() peer.CatchUp { return h.catchUp.report() },
		OnCatchUp:    func() { h.catchUp.poke() },
		Pulsing:      func(hostID uint64) bool { return h.sleep.pulses.arrive(hostID) },
		Progress:     func() peer.Progress { return h.monitor.report() },
		Through:      through,
	})
}

// wireFleet makes the parts that know the fleet.
func wireFleet(h *RaftHost) {
	h.roster = fleetview.New(h.storage.cache, fleetview.Options{
		Peers: h.peers, Local: h.engine, Disk: h.storage.disk, Silence: h.cfg.Silence, Uptime: h.tasks.Uptime,
		Cold:  h.cold.notes.forRoster,
		Stall: max(h.cfg.Silence, time.Duration(h.cfg.ElectionTicks)*h.cfg.RTT),
	})
	h.catalog = fleetview.NewClient(h.roster, fleetview.ClientOptions{
		Peers: h.peers, Replica: catalogReplica{h.engine}, Applied: h.engine.catalogApplied, Listed: h.cfg.listed(),
		Timeout: h.cfg.ProposeTimeout, ReportInterval: h.cfg.ReportInterval,
	})
	h.joiner = &bootstrap.Joiner{
		Listed: h.cfg.listed(), FirstMembers: h.cfg.catalogMembers(), DataDir: h.cfg.DataDir,
		Tick: h.cfg.RTT, ProposeTimeout: h.cfg.ProposeTimeout,
		Log: h.log, Identity: h.storage.identity, Status: h.status, Roster: h.roster, Catalog: h.catalog,
		Peers: h.peers, Wall: h.clock.AwaitCompared, Reconcile: h.reconcile,
	}
	h.standings = &quarantine.Table{Roster: h.roster, Local: h.engine, Peers: h.peers, MaxLag: h.cfg.farBehind()}
}

// wireMessages makes the parts that Raft's messages pass.
func wireMessages(h *RaftHost) {
	s, st := h.service, h.storage
	h.copies = &copies{
		service: s, engine: h.engine, peers: h.peers, roster: h.roster, standings: h.standings,
	}
	h.sleep = newSleep(s, h.engine, h.peers, h.roster, h.standings, h.copies)
	h.monitor = &monitor{
		service: s, engine: h.engine, peers: h.peers, roster: h.roster, copies: h.copies, pulses: h.sleep.pulses,
	}
	h.endings = newEndings(s, h.engine, h.roster, h.standings, h.copies, h.peers)
	h.handover = &handover{service: s, engine: h.engine, peers: h.peers, roster: h.roster, standings: h.standings}
	logHolds, wakeCatchUp := &logpin.Table{Lapse: 3*time.Second + probeTicks*h.cfg.RTT}, task.NewSignal()
	inbound := &stateReceiver{service: s, disk: st.disk, peers: h.peers, roster: h.roster}
	outbound := &stateSender{
		service: s, engine: h.engine, peers: h.peers, roster: h.roster, standings: h.standings, logHolds: logHolds,
		wakeCatchUp: wakeCatchUp, slots: newStateSlots(h.cfg.Memory.StateWorkers / 2),
	}
	h.cold.roster, h.cold.peers = h.roster, h.peers
	h.cold.waker = newWaker(s, h.engine, h.cold.notes, h.roster, h.copies)
	h.cold.rouser = &rouser{
		service: s, engine: h.engine, notes: h.cold.notes, roster: h.roster, peers: h.peers, waker: h.cold.waker,
		room: task.NewSignal(),
	}
	h.transports = &transports{
		service: s, engine: h.engine, disk: st.disk, journal: st.journal, lineage: st.lineage, peers: h.peers,
		roster: h.roster, copies: h.copies, sleep: h.sleep, inbound: inbound, outbound: outbound,
		waker: h.cold.waker, certificates: certificates{h.cfg, st.cache},
	}
}

// wireReplicas makes the parts that start, repair and move replicas.
func wireReplicas(h *RaftHost) {
	s, st := h.service, h.storage
	inbound, outbound := h.transports.inbound, h.transports.outbound
	logHolds, wakeCatchUp := outbound.logHolds, outbound.wakeCatchUp
	h.troubles = &troubles{
		service: s, engine: h.engine, states: st.states, wakeCatchUp: wakeCatchUp,
		wake: task.NewSignal(), stopped: map[uint64]*trouble{}, damages: map[uint64]queue.ReplicaID{},
	}
	h.planner = &moves.Planner{
		Log: h.log, Roster: h.roster, Standings: h.standings, Catalog: h.catalog,
		CatalogPatience: h.cfg.CatalogPatience, CommandLevel: h.peers.CommandLevel, Warm: h.cold.Warm,
		Watch: &moves.Watch{Roster: h.roster, After: h.peers.RepairAfter},
		NowMs: func() uint64 { return uint64(h.clock.Reading().GoesBy) },
		StateBytes: func(shard uint64) uint64 {
			note, _ := h.cold.Note(shard)
			return max(outbound.size(shard), note.StoredBytes)
		},
	}
	h.isolation = &isolation{
		service: s, engine: h.engine, disk: st.disk, journal: st.journal, peers: h.peers, roster: h.roster,
		standings: h.standings, copies: h.copies, handover: h.handover, planner: h.planner, wakeCatchUp: wakeCatchUp,
		verdicts: st.verdicts, wake: task.NewSignal(), unsaved: map[replicaKey]bool{},
	}
	h.cutter = &logCutter{
		service: s, engine: h.engine, disk: st.disk, peers: h.peers, roster: h.roster, logHolds: logHolds,
	}
	h.runner = &runner{
		service: s, engine: h.engine, disk: st.disk, journal: st.journal, states: st.states, roster: h.roster,
		standings: h.standings, copies: h.copies, sleep: h.sleep, endings: h.endings, inbound: inbound,
		outbound: outbound, troubles: h.troubles, isolation: h.isolation, cutter: h.cutter, notes: h.cold.notes,
	}
	h.catchUp = &catchUp{
		service: s, engine: h.engine, disk: st.disk, journal: st.journal, states: st.states, peers: h.peers,
		roster: h.roster, standings: h.standings, handover: h.handover, outbound: outbound, troubles: h.troubles,
		isolation: h.isolation, runner: h.runner,
		holds: logHolds, wake: wakeCatchUp, turns: make(chan struct{}, statesAtOnce),
	}
	mover := &moves.Mover{
		Log: h.log, Roster: h.roster, Standings: h.standings, Catalog: h.catalog, OnLeave: h.cfg.OnLeave,
		Shards: ledShards{h.engine, h.copies, h.handover, outbound}, ReportsWithin: h.cfg.Silence,
	}
	h.reconciler = &reconciler{
		service: s, status: h.status, engine: h.engine, journal: st.journal, roster: h.roster, catalog: h.catalog,
		standings: h.standings, copies: h.copies, troubles: h.troubles, planner: h.planner, isolation: h.isolation,
		runner: h.runner, catchUp: h.catchUp, mover: mover, peers: h.peers, notes: h.cold.notes, waker: h.cold.waker,
		rouser: h.cold.rouser, items: make(map[uint64]*item), marked: make(map[uint64]bool), marks: task.NewSignal(),
	}
	h.cold.cooler = &cooler{
		service: s, engine: h.engine, notes: h.cold.notes, roster: h.roster, standings: h.standings, cutter: h.cutter,
		runner: h.runner, waker: h.cold.waker, peers: h.peers, notices: h.sleep.pulses.stops,
		settled: h.reconciler.settled,
	}
}
