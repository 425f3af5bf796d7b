package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/internal/lean"
	"github.com/tierq/tierq/node/admin"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/auditlog"
	"github.com/tierq/tierq/node/internal/coalesce"
	"github.com/tierq/tierq/node/internal/console"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/health"
	"github.com/tierq/tierq/node/internal/login"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/node/internal/monitor"
	"github.com/tierq/tierq/node/internal/movetask"
	"github.com/tierq/tierq/node/internal/openfiles"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/plainhttp"
	"github.com/tierq/tierq/node/internal/reflection"
	"github.com/tierq/tierq/node/internal/sqs"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

// drainTimeout bounds how long a stop waits for homes to be handed over and calls to end.
const drainTimeout = 5 * time.Second

// listenerGrace bounds how long a stop waits for calls to be answered, once homes and leaders are elsewhere. As long as it waits, the others
// may take the host for one that stays.
const listenerGrace = time.Second

// apiIdleTimeout ends a client's connection that has no requests. A balancer must end the connection first, or a
// request may meet the close. Some balancers keep their connections for 10 minutes.
const apiIdleTimeout = 11 * time.Minute

// Node is one running host. It implements api.Backend, with the methods of api.Hosts and api.Access among its own.
// Safe for concurrent use.
type Node struct {
	hostCalls
	accessCalls
	fleetCalls

	id       uint64
	cfg      Config
	plan     memory.Plan
	log      *zap.Logger
	raft     *host.RaftHost
	metrics  *metrics
	registry *prometheus.Registry
	probes   *probes
	events   *event.Ring

	member  *fleet.Member
	leaders *fleet.Leaders
	growths *fleet.Growths
	stops   *fleet.Stops
	arrival *fleet.Arrival

	moveTasks *movetask.Tasks // nil on a witness host
	access    *fleet.Access
	issuers   *login.Verifier
	logins    *fleet.Logins
	acts      *auditlog.Recorder // nil on a witness host
	quotas    *fleet.Quotas
	audit     *swarm.Auditor // nil on a witness host
	// catalogAudit compares the catalog. Like audit, it is nil on a witness host.
	catalogAudit *swarm.Auditor
	fetch        *exchange
	beat         *coalesce.Beat
	pace         *partition.Pace
	monitor      *monitor.Monitor
	coldNews     monitor.News

	deletions *sqs.Deletions // nil unless sqs.wait_after_delete is set

	certStores
	setup     *setupWarnings
	watching  func() // ends the watch of the files
	growing   func() // ends the driving of growths; nil on a witness host
	evicting  func() // ends the eviction of unmatched messages; nil on a witness host
	measuring func() // ends the measuring of the standbys' lag; nil on a witness host
	recording func() // ends the writing of the trail; nil on a witness host

	api, admin *http.Server
	lean       *lean.Server // of api
	public     *api.Server  // nil on a witness
	health     health.State
	apiAddr    net.Addr
	adminAddr  net.Addr
	closeOnce  sync.Once
	closeErr   error
}

// Listeners are sockets that the caller has bound already; nil ones are bound by Open to the configuration's
// addresses.
type Listeners struct {
	API, Peer, Admin net.Listener
}

// Open takes the data directory and the ports and starts the host. Its errors are one line each, say what to do, and
// leave nothing open. The returned Node serves until Close. A nil log logs nothing. The host calls log in the
// midst of its work, so log must not block; a logger of NewLogger does not.
func Open(cfg Config, ls Listeners, log *zap.Logger) (*Node, error) { return open(cfg, ls, log, nil) }

// open is Open for a host whose Raft side adjust, if not nil, sets up otherwise than a configuration can.
func open(cfg Config, ls Listeners, log *zap.Logger, adjust func(*host.Config)) (_ *Node, err error) {
	cfg.Hosts, log = slices.Clone(cfg.Hosts), cmp.Or(log, zap.NewNop())
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := &Node{id: cfg.Host, cfg: cfg, events: event.NewRing(keptEvents), registry: prometheus.NewRegistry()}
	n.plan = memory.PlanFor(cfg.memoryLimit())
	n.events.Cap(auditlog.Event.String, keptEvents/10)
	n.log = n.events.Watch(log).With(zap.Uint64("host", cfg.Host))
	n.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n.registry.MustRegister(logCollector(log))
	n.metrics = newMetrics(n.registry)
	n.beat, n.pace, n.deletions = newBeat(n.registry), partition.NewPace(), cfg.SQS.deletions()
	if n.certStores, err = cfg.openCerts(n.log); err != nil {
		return nil, err
	}
	n.setup = newSetupWarnings(cfg, n.certStores, n.log)
	if err := n.openFleet(); err != nil {
		return nil, err
	}
	n.stops, n.arrival = fleet.NewStops(n.member), fleet.NewArrival(n.member, cfg.CatchUp.readyWithin())
	if err := n.bind(&ls); err != nil {
		return nil, err
	}
	processFiles.Reserve(n, len(cfg.Hosts))
	warnOfFileLimit(n.log)
	defer func() {
		if err != nil {
			processFiles.Cancel(n)
			closeListeners(ls)
		}
	}()
	if err := n.cfg.choosePorts(ls); err != nil {
		return nil, err
	}
	n.fetch = newExchange(n)
	raft := n.hostConfig(ls)
	if cfg.Self().Role == RoleFull {
		raft.Fetcher, raft.MinFetchBytes = n.fetch.fetcher(), uint64(cfg.CatchUp.MinStateBytes)
	}
	if adjust != nil {
		adjust(&raft)
	}
	n.raft, err = host.Open(raft)
	if err != nil {
		return nil, err
	}
	n.member.Attach(n.raft)
	warnOfSingle(&cfg, n.raft.Catalog(), n.log)
	n.probes = newProbes(n.raft)
	n.probes.collector.Add("host", collector{n})
	n.probes.collector.Add("partitions", partitionCollector{collector{n}})
	n.probes.collector.Add("live_bytes", liveBytesCollector(cfg.Self().Role, n.raft.LiveBytes))
	n.probes.collector.Add("moves", prometheus.CollectorFunc(n.collectMoves))
	n.probes.collector.Add("sleeping", prometheus.CollectorFunc(n.collectSleeping))
	n.probes.collector.Add("cold", prometheus.CollectorFunc(n.collectCold))
	n.registry.MustRegister(buildInfo(cfg.Version), storeCollector(n.raft.StoreHealth))
	n.registry.MustRegister(prometheus.CollectorFunc(n.collectEnded))
	n.registry.MustRegister(memoryCollector(cfg.memoryLimit(), cfg.memory.gauge, n.raft.ReplicationBytes))
	n.watchCerts()
	n.openAudit()
	n.fetch.serve()
	if ls.API != nil {
		n.acts = n.newTrail()
	}
	n.openMonitor()
	n.serve(ls)
	n.raft.Start()
	return n, nil
}

// bind opens the listeners that the caller did not give.
func (n *Node) bind(ls *Listeners) error {
	listen := func(name, addr string, l *net.Listener) error {
		if *l != nil || addr == "" || addr == "off" {
			return nil
		}
		var err error
		if *l, err = address.Listen(addr); err != nil {
			return fmt.Errorf("the %s address %s cannot be bound: %w: stop what uses it, or configure another one", name, addr, err)
		}
		return nil
	}
	err := errors.Join(listen("API", n.cfg.Bound().API, &ls.API), listen("admin", n.cfg.Admin, &ls.Admin))
	if err != nil {
		closeListeners(*ls)
	}
	return err
}

func closeListeners(ls Listeners) {
	for _, l := range []net.Listener{ls.API, ls.Peer, ls.Admin} {
		if l != nil {
			_ = l.Close()
		}
	}
}

func (n *Node) hostConfig(ls Listeners) host.Config {
	c := host.Config{
		HostID: n.cfg.Host, DataDir: n.cfg.Data, PeerListener: ls.Peer, Logger: n.log, Registerer: n.registry, LowSpaceBytes: n.cfg.LowSpaceBytes, TLS: n.peerCerts, RequireHostIDs: n.cfg.TLSRequireHostIDs, WallClock: n.cfg.wall,
		ManyShards:       n.cfg.Profile == ProfileManyShards,
		OnApplied:        n.onApplied,
		OnInstalled:      n.onInstalled,
		OnCheckpoint:     n.onCheckpoint,
		OnReplicaStarted: n.onStarted,
		OnReplicaStopped: n.onStopped,
		OnLeave:          n.onLeave,
		OnHandOver:       n.onHandOver,
		OnRepair:         func(shards []uint64) func() { return n.audit.Repairing(shards) },
		OnWithheld:       n.onWithheld,
		OnLeader:         n.member.OnLeader,
		OnHealth:         n.member.OnHealth,
		OnEnded:          n.member.OnEnded,
		OnWake:           n.onWake,
		OnCatalog:        n.onCatalog,
		MayCool:          n.mayCool,
		OnCooled:         n.onCooled,
		OnColdReport:     n.onColdReport,
	}
	c.OnCatalogStarted, c.OnCatalogCopied = n.onCatalogStarted, n.onCatalogCopied
	c.OnCatalogCheckpoint, c.ManualHeal = n.onCatalogCheckpoint, n.cfg.AntiEntropy.ManualHeal
	c.Memory = hostMemory(n.plan, n.cfg.memory.gauge)
	c.RaftListen, c.PeerListen = n.cfg.Listen.raft(), n.cfg.Listen.Peer
	c.Single, c.NoSleep, c.RepairAfter = n.cfg.Single, n.cfg.NoSleep, n.cfg.RepairAfter
	c.ColdAbove, c.ColdAfter, c.MaxRunning = n.cfg.coldAbove(), n.cfg.Cold.After, n.cfg.Cold.MaxRunning
	c.SnapshotEntries, c.MaxLogBytes = uint64(n.cfg.CatchUp.LogEntries), n.cfg.MaxLogBytes
	c.NoBodyReferences = n.cfg.NoBodyReferences
	limit := openfiles.Limit()
	c.StoreOpenFiles, c.LogIdleFiles = openfiles.ForStore(limit), openfiles.ForLog(limit)
	for _, h := range n.cfg.Hosts {
		role := catalog.HostFull
		if h.Role == RoleWitness {
			role = catalog.HostWitness
		}
		c.Hosts = append(c.Hosts, host.HostSpec{ID: h.ID, Role: role, RaftAddr: h.Raft, PeerAddr: h.Peer, ClientAddr: h.clientAddr(), Domain: h.Domain})
	}
	return c
}

// serve starts the listeners. The public services are also registered on the peer API, where they do not forward.
func (n *Node) serve(ls Listeners) {
	refused := connMetrics(n.registry)
	n.raft.Peers().ConfigureServer(func(s *http.Server) {
		s.ErrorLog = newServerLog(n.log, "peer")
		if n.peerCerts == nil {
			n.refuseForeignPages(s)
		}
	})
	if ls.API != nil {
		count := func(c code.Code) { n.metrics.refused.WithLabelValues(c.String()).Inc() }
		failed := n.metrics.reporter(n.log, workGiveBack,
			"leases were not given back: they run out, which costs each message an attempt")
		publicGate, peerGate := n.openGates()
		find := finder{n.member, partition.NewSearchTurns()}
		local := api.NewServer(api.Options{
			Backend: withLimits{n}, Logger: n.log, OnRefusal: count, OnFailure: failed, Gate: peerGate,
			Checks: checks{n}, Monitor: n.monitor, Pager: n, Schedules: schedules{n}, Search: find.search,
			Messages: find, GroupHolds: groupHolds{n}, ForwardReleases: api.ForwardTenant(n.stops.Client),
			Preview: find.preview, Job: find.job,
		})
		local.Mount(api.Forwarded(n.raft.Peers()))
		local.MountPolls(api.Forwarded(n.raft.Peers()))
		n.raft.Peers().Handle(peerv1connect.NewOutboxServiceHandler(exportService{n}))
		n.raft.Peers().Handle(peerv1connect.NewQuotaServiceHandler(n.quotas.Service()))
		n.raft.Peers().Handle(peerv1connect.NewLimitServiceHandler(n.member.LimitService()))
		n.raft.Peers().Handle(peerv1connect.NewAppliedServiceHandler(n.member.AppliedService()))
		n.stops.Mount()
		n.expectBackups()
		n.measuring = n.member.MeasureStandbys()
		n.probes.collector.Add("standby", standbyCollector(n.member))
		n.probes.collector.Add("quotas", n.quotas)
		n.probes.collector.Add("tenants", totalsCollector{n.monitor, n.raft.Cold()})
		backend := &withDefaultGroups{Backend: withLimits{n}, node: n}
		public := api.NewServer(api.Options{
			Examine: n.ExamineShard, Now: n.raft.Clock().Wall, Replicate: n.member.Replicate, Pager: n,
			Layouts: n.member, Schedules: schedules{n}, Search: find.search, Preview: find.preview, Job: find.job,
			Messages: find, GroupHolds: groupHolds{n}, Trail: n.acts, Owners: n.access, Hold: n.member.HoldLetters,
			RecordBackup: n.member.RecordBackup, SetStandby: n.member.SetStandby,
			CopyHold: n.member.CopyHold, DeleteMessage: n.deleteMessage,
			Backend: n.quotas.Enforce(backend), Logger: n.log, Admit: n.quotas.Admit, Begin: n.beginPublish,
			Forward: api.ForwardTenant(n.stops.Client),
			Level:   n.raft.Peers().FormatLevel,
			Works:   n.member.Works, BodiesInLog: n.raft.KeepsBodiesInLog,
			OnForward: n.metrics.forwarded.Inc, Gate: publicGate, OnRefusal: count, OnFailure: failed,
			Checks: checks{n}, Homes: n.homes, ForwardConsumers: n.cfg.ForwardConsumers, Unnamed: n.member.Unnamed,
			Monitor: n.monitor, Credentials: n.access.Credentials, SetLabels: n.setLabels, Warn: n.warnOfDefaultGroup,
		})
		n.public = public
		backend.failed = n.metrics.reporter(n.log, workDefaultGroup,
			"a partition did not take the default group: a later receive tries again")
		backend.ensure, n.quotas.HasGroup = public.EnsureDefaultGroup, public.HasGroup
		n.quotas.Memory = n.cfg.memory.gauge
		n.access.Trail, n.recording = n.acts, n.acts.Start(publishBy(public))
		mux := http.NewServeMux()
		public.Mount(mux)
		reflection.Mount(mux)
		n.growing, n.evicting = n.growths.Drive(public), n.quotas.EvictUnmatched()
		n.moveTasks = n.openMoveTasks(public)
		public.MountRedrives(mux, n.moveTasks.Service())
		public.MountMessageMoves(mux, n.moveTasks.MessageMoveService())
		n.apiAddr = ls.API.Addr()
		guard := func(h http.Handler) http.Handler { return n.access.Guard(n.quotas.SeatCalls(h, count), count) }
		n.api = newServer(plainhttp.Split(withoutForeignPages(n, public.PlainHTTP(guard)), api.Relays(guard(mux))))
		admission.Bound(n.api, n.plan.StreamWindow)
		if n.apiCerts != nil {
			n.api.TLSConfig = n.apiCerts.Server("h2", "http/1.1")
		}
		n.api.ErrorLog, n.api.IdleTimeout = newServerLog(n.log, "api"), apiIdleTimeout
		if !n.cfg.needsTokens() {
			n.refuseForeignPages(n.api)
		}
		if !n.cfg.NoConsole {
			n.api.Handler = console.Front(n.api.Handler)
		}
		n.api.Handler = sqsFront(n, public, publicGate, count, n.api.Handler)
		serving := n.probes.serving(func() bool { return canServe(n) })
		n.logins.Mount(func() bool { return !n.health.Stopping() && serving() })
		n.api.Handler = n.health.Front(serving, n.api.Handler)
		n.lean = offerLean(n.api)
		n.api.Handler = shedConns(n.api.Handler, n.cfg.memory)
		limitConns(n.api, openfiles.Clients, n.log, refused)
		go n.run("API", n.api, ls.API)
	}
	n.registry.MustRegister(n.probes.collector)
	if ls.Admin != nil {
		n.adminAddr = ls.Admin.Addr()
		n.admin = newServer(admin.Handler(admin.Options{
			Gatherer: n.gatherer(), Healthy: n.healthy, Ready: n.probes.Check(n.arrived), Stats: n.stats,
			AllStats: n.allStats, StatsPage: n.statsPage,
		}))
		n.admin.ErrorLog = newServerLog(n.log, "admin")
		n.refuseForeignPages(n.admin)
		limitConns(n.admin, openfiles.Admin, n.log, refused)
		go n.run("admin", n.admin, ls.Admin)
	}
}

func (n *Node) run(name string, s *http.Server, l net.Listener) {
	serve := s.Serve
	if s.TLSConfig != nil {
		serve = func(l net.Listener) error { return s.ServeTLS(l, "", "") }
	}
	if err := serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
		n.log.Error("listener ended", zap.String("listener", name), zap.Error(err))
	}
}

// newServer serves HTTP/1.1 and HTTP/2 on one port, without TLS until its TLSConfig is set.
func newServer(h http.Handler) *http.Server {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	s := &http.Server{Handler: h, Protocols: p, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 4096, SendPingTimeout: pingAfter, PingTimeout: pingTimeout}}
	admission.Bound(s, 0)
	return s
}

// APIAddr and AdminAddr are the bound addresses; nil without that listener.
func (n *Node) APIAddr() net.Addr { return n.apiAddr }

func (n *Node) AdminAddr() net.Addr { return n.adminAddr }

// AwaitReady returns once the host is part of its fleet.
func (n *Node) AwaitReady(ctx context.Context) error { return n.raft.AwaitReady(ctx) }

// Close hands homes and leaders over where it can, ends the calls, and stops the host. It takes at most 15 s and
// may be called more than once.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.health.Stop()
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		if n.public != nil {
			brief, done := context.WithTimeout(ctx, listenerGrace)
			n.public.StopForwardedReceives(brief)
			done()
		}
		full := n.cfg.Self().Role == RoleFull
		if full {
			n.stops.AnnounceStop(ctx)
		}
		var homes sync.WaitGroup
		for _, part := range n.member.InService() {
			homes.Go(func() { part.ReleaseHomes(ctx) })
		}
		homes.Wait()
		if led := n.raft.Drain(ctx); led > 0 {
			n.log.Info("not all leaders were handed over: elections will replace them", zap.Int("shards", led))
		}
		cancel()
		if full {
			n.stops.AnnounceClose(context.Background())
		}
		n.closeErr = n.close()
	})
	return n.closeErr
}

// stop is Close without handing over, for a fleet that stops as a whole.
func (n *Node) stop() error {
	n.closeOnce.Do(func() { n.closeErr = n.close() })
	return n.closeErr
}

func (n *Node) close() error {
	defer processFiles.Cancel(n)
	defer n.probes.Close()
	n.watching()
	n.monitor.Close()
	n.fetch.source.Close()
	if n.audit != nil {
		n.audit.Close()
		n.catalogAudit.Close()
	}
	if n.growing != nil {
		n.growing()
		n.evicting()
		n.measuring()
		n.moveTasks.Close()
		n.recording()
	}
	ctx, cancel := context.WithTimeout(context.Background(), listenerGrace)
	defer cancel()
	n.member.BeginClose()
	for _, s := range []*http.Server{n.api, n.admin} {
		if s == nil {
			continue
		}
		if err := s.Shutdown(ctx); err != nil {
			_ = s.Close()
		}
	}
	if n.lean != nil {
		n.lean.Shutdown(ctx)
	}
	// The listeners may have used their time up waiting for streams, which clients keep open while they have nothing to say.
	ctx, cancelParts := context.WithTimeout(context.Background(), drainTimeout)
	defer cancelParts()
	for shard, part := range n.member.TakeAll() {
		if err := part.Close(ctx); err != nil {
			n.log.Info("a replica's calls did not end in time", zap.Uint64("shard", shard), zap.Error(err))
		}
	}
	n.member.AwaitColdReads()
	return n.raft.Close()
}

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }
