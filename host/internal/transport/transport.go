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

// CheckAddress accepts host:port with a port from 1.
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

// Factory makes the transport: raftnet, with TLS or over plain TCP in the engine's own format. One rule is added to either: a witness
// is not told of entries before the other full replica, as long as that one is in sync.
//
// In a shard of two full replicas and a witness, the leader and the witness are a majority, and the witness, whose
// entries are tiny, is usually the faster one. If the leader is then lost, the witness rightly refuses its vote to the
// other full replica, which lacks what the two had committed: the shard stands still until the leader is back. With
// the rule, what the witness has is on both full replicas' disks, so either can lead without the other. When the other
// full replica is out of sync (its connection broke, or it made no progress for copyTimeout), the witness is told at
// once, and the shard goes on with leader and witness.
//
// Raft allows any message to be late, so holding one back changes nothing that it relies on.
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
	// Pins are the logs that are kept for followers that fetch a state. WakeCatchUp is notified of each new pin.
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

// Create implements config.TransportFactory.
func (f *Factory) Create(nhc config.NodeHostConfig, requests raftio.MessageHandler, chunks raftio.ChunkHandler) raftio.ITransport {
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
	// There is always room for the states of two hosts, so that none waits in a fleet of three.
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

// Validate implements config.TransportFactory.
func (f *Factory) Validate(address string) bool { return CheckAddress(0, "Raft", address) == nil }

// processAt names the process that has last reported from a Raft address; 0: none has. The name also changes when the
// host is found again after its address has led elsewhere, so that all connections are dialled anew.
func (f *Factory) processAt(address string) uint64 {
	id, ok := f.roster.Book().HostAt(address)
	if !ok {
		return 0
	}
	return f.peers.Process(id) + f.peers.Detours(id)
}
