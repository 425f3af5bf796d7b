package transport

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"

	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/raftnet"
	"github.com/tierq/tierq/queue/certs"
)

// CheckAddress returns an error unless address is host:port with a port from 1 to 65535. hostID and what name the
// address in the error.
func CheckAddress(hostID uint64, what, address string) error {
	name, port, err := net.SplitHostPort(address)
	if err != nil || name == "" {
		return fmt.Errorf("host %d: the %s address %q is not host:port", hostID, what, address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("host %d: the port of the %s address %q is not in 1 to 65535", hostID, what, address)
	}
	return nil
}

// Factory builds dragonboat's transport: package raftnet's sockets, with TLS or over plain TCP, inside this package's
// filters. It implements config.TransportFactory.
type Factory struct {
	*env.Env
	cfg       Config
	engine    *engine.Engine
	disk      *storage.Disk
	journal   *datadir.Journal
	lineage   *storage.Lineage
	peers     *peer.Peers
	roster    *fleetview.Roster
	tracker   *tracker.Tracker
	quiescer  *quiesce.Quiescer
	waker     *coldstart.Waker
	elections *election.Observer
	Receiver  *SnapshotReceiver
	Sender    *SnapshotSender

	certificates *Certificates
}

// Config are the settings of this package. host.Config and host.MemoryConfig document those of the same name.
type Config struct {
	TLS           *certs.Store
	StateWorkers  int
	MinFetchBytes uint64
	// Faults, if not nil, wraps the network in a test.
	Faults Faults
}

// Faults is the Raft part of host.Faults.
type Faults interface {
	Raft(from uint64, under raftio.ITransport, hostAt func(address string) (hostID uint64, ok bool)) raftio.ITransport
}

// Options are the parts that a Factory uses.
type Options struct {
	Engine       *engine.Engine
	Storage      *storage.Storage
	Peers        *peer.Peers
	Roster       *fleetview.Roster
	Standings    *quarantine.Table
	Tracker      *tracker.Tracker
	Elections    *election.Observer
	Quiescer     *quiesce.Quiescer
	Waker        *coldstart.Waker
	Certificates *Certificates
	// Pins is the table of the logs that are kept for followers that fetch a state. WakeCatchUp is notified of each new
	// pin.
	Pins        *logpin.Table
	WakeCatchUp task.Signal
	Config      Config
}

// New returns a Factory. No port is bound until the engine calls Create and starts the transport.
func New(e *env.Env, o Options) *Factory {
	return &Factory{
		Env: e, cfg: o.Config, engine: o.Engine, disk: o.Storage.Disk, journal: o.Storage.Journal,
		lineage: o.Storage.Lineage, peers: o.Peers, roster: o.Roster, tracker: o.Tracker, quiescer: o.Quiescer,
		waker: o.Waker, elections: o.Elections, certificates: o.Certificates,
		Receiver: &SnapshotReceiver{Env: e, disk: o.Storage.Disk, peers: o.Peers, roster: o.Roster},
		Sender: &SnapshotSender{
			Env: e, minFetchBytes: o.Config.MinFetchBytes, engine: o.Engine, peers: o.Peers, roster: o.Roster,
			standings: o.Standings, pins: o.Pins, wakeCatchUp: o.WakeCatchUp,
			slots: newSnapshotSlots(o.Config.StateWorkers / 2),
		},
	}
}

// Create builds the chain of filters. An arriving message passes the nested handlers from the outermost to the
// innermost, and then reaches the engine. For outgoing messages, each transport below wraps the one before it. A
// message therefore passes the last transport first, and the sockets last.
func (f *Factory) Create(
	nhc config.NodeHostConfig, requests raftio.MessageHandler, chunks raftio.ChunkHandler,
) raftio.ITransport {
	f.engine.Connect(requests, nhc.GetDeploymentID())
	gate := &fleetFilter{self: f.HostID, fleet: f.roster.FleetName, deployment: nhc.GetDeploymentID(), log: f.Log}
	requests = gate.messages(f.tracker.Messages(f.filterMessages(f.waker.Messages(f.quiescer.Messages(requests)))))
	chunks = gate.chunks(f.Receiver.Chunks(f.tracker.Chunks(chunks)))
	var wire interface {
		raftnet.Wire
		LimitStreams(n int)
	}
	if f.cfg.TLS == nil {
		wire = raftnet.NewPlain(nhc.GetListenAddress(), f.Log, requests, chunks)
	} else {
		wire = raftnet.New(raftnet.Options{
			Listen: nhc.GetListenAddress(), TLS: f.cfg.TLS, Logger: f.Log,
			CheckSource: f.certificates.checkSource, CheckTarget: f.certificates.checkTarget,
		}, requests, chunks)
	}
	wire.SetScreen(gate.screen)
	// There is always room for the snapshots of two hosts, so that no snapshot waits in a fleet of three.
	wire.LimitStreams(max(f.cfg.StateWorkers/2, 2*SnapshotsAtOnce))
	var under raftio.ITransport = wire
	if f.cfg.Faults != nil {
		under = f.cfg.Faults.Raft(f.HostID, under, f.roster.Book().HostAt)
	}
	under = &fleetIDTransport{under, f.roster.FleetName}
	under = &greeting{under, f.roster.Book().OnlyHostAt, f.quiescer.Heartbeats.Batch}
	under = f.tracker.Transport(under)
	under = &reconnecting{ITransport: under, ctx: f.Tasks.Context(), process: f.processAt}
	f.quiescer.Heartbeats.SetTransport(under, nhc.GetDeploymentID())
	under = f.engine.Sender().Transport(under)
	under = &snapshotTransport{under, f.Sender}
	under = &witnessTransport{ITransport: under, transport: f}
	return &redialing{ITransport: under, ctx: f.Tasks.Context(), process: f.processAt, now: time.Now, log: f.Log}
}

// Validate reports whether an address is a valid Raft address.
func (f *Factory) Validate(address string) bool { return CheckAddress(0, "Raft", address) == nil }

// processAt returns an id of the process that has last reported from a Raft address, or 0 if none has. When the id
// changes, this host dials its Raft connections to that address again.
//
// The id changes when the other host restarts. It also changes when this host reaches the expected host again after the
// address has led to a different host for a while. The connections from that time may still lead to the wrong host.
// This host must replace them itself, because a host that runs an older version does not close a Raft connection that
// has reached it by mistake.
func (f *Factory) processAt(address string) uint64 {
	id, ok := f.roster.Book().HostAt(address)
	if !ok {
		return 0
	}
	return f.peers.Process(id) + f.peers.Detours(id)
}
