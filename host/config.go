package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/internal/bootclock"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
	"github.com/tierq/tierq/wal"
)

// HostSpec is one host of the static list. Addresses are "host:port" as the other hosts reach it.
type HostSpec struct {
	ID         uint64
	Role       catalog.HostRole
	RaftAddr   string
	PeerAddr   string
	ClientAddr string // as clients reach it; empty for a witness host
	Domain     string // what fails together with it; empty: the host alone
}

// Config says how a host is opened. Every field is per process and may change at a restart, but HostID, the host's role, and
// LogKind and ExecWorkers, which are fixed in stored data.
type Config struct {
	// HostID is this host's id in Hosts. It is recorded in the data directory at first start.
	HostID uint64

	// Hosts lists the fleet. It decides the catalog's members when the fleet is formed; later it is only where to look
	// for the others, except this host's own addresses and domain, which it tells the catalog.
	Hosts []HostSpec

	// Single lets a host whose list names only itself form a fleet alone, with one replica of each queue.
	Single bool

	// DataDir holds everything of this host; it is created if absent.
	DataDir string

	// RaftListen and PeerListen are what to bind, "host:port", where that differs from this host's addresses in Hosts.
	RaftListen string
	PeerListen string

	// PeerListener, if not nil, is used for the peer API in place of PeerListen, and closed by the host.
	PeerListener net.Listener

	// TLS, if not nil, protects the Raft port and the peer API: every host shows a certificate that the others' roots trust,
	// for the names or addresses in Hosts. The caller keeps it current (Store.Watch). All hosts have it, or none.
	TLS *certs.Store

	// RequireHostIDs refuses certificates that name no host (certs.CheckHost); one that names another host is refused anyhow.
	RequireHostIDs bool

	// Faults, if not nil, stands in the way of what this host sends to the others. Tests only: no configuration leads here.
	Faults Faults

	// Installer streams the state of a full replica to one that is behind its leader's log. All hosts of a fleet need
	// the same kind. Defaults to a swarm.Installer, which `tierq serve` uses too.
	Installer replica.Installer

	// Fetcher brings a replica only what it lacks, and heals in place. Without a Fetcher, or with a stock log, this
	// host's replicas take streams and are rebuilt.
	Fetcher Fetcher
	// MinFetchBytes is the size below which this host's leaders stream a state. Defaults to 16 MiB.
	MinFetchBytes uint64

	// Logger should name the host, where a process has several. Defaults to a no-op logger.
	Logger *zap.Logger

	// Registerer receives the metrics; nil registers none.
	Registerer prometheus.Registerer

	// LogKind is the Raft log. Defaults to the default of wal.
	LogKind wal.Kind

	// ExecWorkers is the number of the engine's step workers; it is fixed in stored data.
	//
	// Defaults to 1.
	ExecWorkers uint64

	// RTT is the engine's tick. An election timeout is ElectionTicks of them, to twice that at random, and a
	// heartbeat is sent every HeartbeatTicks.
	//
	// Default to 100 ms, 5 and 1 (docs/reference/config.md#profiles), with ManyShards to 400 ms, 5 and 1. Without
	// ManyShards, if only some of them are set, the others default to 50 ms, 10 and 2. RTT must be in [5 ms, 1 s].
	RTT            time.Duration
	ElectionTicks  uint64
	HeartbeatTicks uint64

	// NoSleep keeps every shard awake that has a replica on this host. Otherwise a shard stops its heartbeats after 20
	// idle election timeouts (host/internal/quiesce/DESIGN.md).
	NoSleep bool

	// ColdAbove is how many replicas the fleet's fullest host may have before idle shards stop, and new shards wait for
	// their first use (host/internal/coldstart/DESIGN.md). RaftHost.Reader and RaftHost.SelfReplica know no cold
	// replica.
	//
	// Defaults to catalog.MaxReplicasPerHost, and must not be greater.
	ColdAbove int
	// ColdAfter is the idle time after which a shard stops then. A crowded host stops shards sooner.
	//
	// Defaults to 2 minutes. Must be in [1s, 24h].
	ColdAfter time.Duration
	// MaxRunning is the number of running replicas from which calls that need a further one are refused.
	//
	// Defaults to catalog.MaxReplicasPerHost. Must be in [8, 20,000].
	MaxRunning int

	// Memory sizes the caches and buffers.
	Memory MemoryConfig

	// ManyShards lets idle replicas cost less memory and CPU, and elections take longer (docs/reference/config.md#profiles). It is the same for all hosts of a
	// process.
	ManyShards bool

	// SnapshotEntries is after how many entries a replica's log is cut; a quarter of them stay, for replicas that are behind
	// by less. While a follower catches up, its leader keeps up to eight times as many.
	//
	// Defaults to 20,000.
	SnapshotEntries uint64

	// MaxLogBytes bounds the entries in the Raft log of the whole host, whatever SnapshotEntries allows. Replicas that
	// keep up need a quarter of it, and a replica that is away is waited for up to half of it.
	//
	// Defaults to an eighth of the data directory's disk, at most 2 GiB. Must be at least LeastLogBytes.
	// Only a bound that is set includes the entries that are retained for the store's references.
	MaxLogBytes uint64

	// NoBodyReferences makes the store keep every message whole. Otherwise a body of at least MinReferenceBytes stays
	// in the Raft log at first, and the store refers to it. Bodies that remain are copied into the store when they are
	// between one and two times SpillAfter old. The hosts of a fleet may differ in all three settings.
	//
	// MinReferenceBytes defaults to 128, and SpillAfter to a minute. Neither may be negative.
	NoBodyReferences  bool
	MinReferenceBytes int
	SpillAfter        time.Duration

	// ProposeTimeout is the deadline of a proposal, read or catalog command whose context has none.
	//
	// Defaults to 5 s.
	ProposeTimeout time.Duration

	// ReconcileInterval is how often this host compares what it runs with the catalog when nothing has changed.
	//
	// Defaults to 5 s, ± 10 %.
	ReconcileInterval time.Duration

	// ReportInterval is how often hosts report to one another, and Silence after which time without a report a host is
	// taken for dead.
	//
	// Default to 300 ms and 1 s.
	ReportInterval time.Duration
	Silence        time.Duration

	// CatalogPatience is after which silence another host takes a host's vote in the catalog, if there is one that can.
	//
	// Defaults to 5 min.
	CatalogPatience time.Duration

	// RepairAfter is the silence after which a host's replicas are made anew on other hosts. The fleet goes by the
	// longest time that any of its hosts has.
	//
	// Defaults to 0: never. Must otherwise be in [LeastRepairAfter, MostRepairAfter].
	RepairAfter time.Duration

	// LowSpaceBytes is the free space of the data directory below which LowSpace says so. Defaults to 1 GiB.
	LowSpaceBytes uint64

	// StoreOpenFiles and LogIdleFiles bound the files that the store and the Raft log keep open. 0 means their
	// defaults.
	StoreOpenFiles, LogIdleFiles int

	// diskUsage, if not nil, stands in for the file system when room is compared. Tests only.
	diskUsage func() (diskspace.Usage, error)

	// WallClock and BootClock default to the machine's; tests inject theirs.
	WallClock func() time.Time
	BootClock func() time.Duration

	// Ahead, if not nil, says how far a test has moved time on. Stamps and leases go by the moved time; Raft and the
	// comparison of clocks do not. All hosts of a fleet need the same function, and its result must never fall.
	Ahead func() time.Duration
	// NoReserve leaves out the file that holds room for a start on a full disk. It suits data that is thrown away.
	NoReserve bool

	// The callbacks tell what happens. They come from the engine's goroutines: none may block, nor call a method of
	// RaftHost that takes a context. Each may be nil. They are called from Start until Close returns.

	// OnApplied is called after an Update of a full replica is visible to reads.
	OnApplied func(shard uint64, a queue.Applied)
	// OnInstalled is called after a snapshot replaced a full replica's state.
	OnInstalled func(shard uint64)
	// OnRepair is called before a block with keys of the shards is repaired, and done afterwards. What was read of the
	// shards until done must not lead to Proven. OnRepair may wait only for another repair.
	OnRepair func(shards []uint64) (done func())
	// OnReplicaStarted is called before a full replica's first OnApplied, when its state can be read.
	OnReplicaStarted func(shard uint64, replica queue.ReplicaID, r queue.Reader)
	// OnReplicaStopped is called after the last OnApplied of a full replica that was started.
	OnReplicaStopped func(shard uint64)
	// OnLeave is called before this host's full replica of a queue leaves its shard: it hands the homes that are here over, and returns
	// an error while some are left, to be called again. It may block until ctx ends.
	OnLeave func(ctx context.Context, shard uint64) error
	// OnHandOver is called before this host hands the leadership of a shard over, and may block until ctx ends. Its
	// result is called after the attempt. Proposals are refused between the two.
	OnHandOver func(ctx context.Context, shard uint64) (done func())
	// OnLeader is called when a replica of this host learns of a leader, 0 for none. It may be late: a dead leader stays until
	// an election.
	OnLeader func(shard uint64, leader queue.ReplicaID, term uint64)
	// OnEnded is called when a host is found to have ended: it is silent from now on.
	OnEnded func(hostID uint64)
	// OnHealth is called when the Condition of a host has another state, when a link is found cut, slow or mended,
	// and when this host's clock is refused or taken up again.
	OnHealth func()
	// OnWake is called when a sleeping full replica wakes, and also when another host falls silent or comes back while
	// the replica sleeps on.
	OnWake func(shard uint64)
	// OnCatalog is called with each newer view, in order of versions; versions may be skipped.
	OnCatalog func(*catalog.View)
	// OnLastEntry is called after a replica's last saved entry is durable on this host.
	OnLastEntry func(shard uint64, replica queue.ReplicaID, index queue.Index, term uint64)
	// OnPoisoned is called when a replica of this host was stopped because it cannot apply a committed entry. It stays so
	// until the host starts again.
	OnPoisoned func(shard uint64, err error)
	// OnCheckpoint gets a snapshot of a full replica exactly behind a checkpoint entry, and must close the snapshot.
	OnCheckpoint func(shard uint64, replica queue.ReplicaID, index queue.Index, s *store.Snapshot)
	// OnCatalogStarted is called when a full replica of the catalog starts, and OnCatalogCopied when that replica has
	// received another replica's whole state. OnCatalogCheckpoint gets its state at each RaftHost.CheckpointCatalog.
	OnCatalogStarted    func(replica queue.ReplicaID)
	OnCatalogCopied     func()
	OnCatalogCheckpoint func(index uint64, v *catalog.View)
	// ManualHeal keeps this host's quarantined replicas as they are, until RaftHost.Rebuild or RaftHost.Release.
	ManualHeal bool
	// OnWithheld is called when a started replica must stop serving, or may serve again. A replica can be withheld from
	// its start, so OnReplicaStarted must ask RaftHost.Withheld.
	OnWithheld func(shard uint64, replica queue.ReplicaID, r queue.Reader, withheld bool)
	// MayCool says whether nothing needs an idle full replica that has applied an index. At the leader, due is when the
	// shard must run again; 0: never. pressed says that the host is short of room for running replicas.
	MayCool func(shard uint64, applied queue.Index, pressed bool) (due queue.Stamp, ok bool)
	// OnCooled is called before OnReplicaStopped for a replica that goes cold.
	OnCooled func(shard uint64)
	// OnColdReport is told the shards of which another host has reported a cold replica, or a stop.
	OnColdReport func(shards []uint64)
}

// Faults is a broken network, as package faultnet has it.
type Faults interface {
	// Raft stands before a transport. hostAt says whose a Raft address is.
	Raft(from uint64, under raftio.ITransport, hostAt func(address string) (hostID uint64, ok bool)) raftio.ITransport
	// Peer stands before what calls the peer API of another host.
	Peer(from, to uint64, under http.RoundTripper) http.RoundTripper
}

// EnsureDefaults fills in the fields that have a default and are zero.
func (c *Config) EnsureDefaults() {
	setDefault(&c.ExecWorkers, 1)
	if c.ManyShards {
		setDefault(&c.RTT, 400*time.Millisecond)
		setDefault(&c.ElectionTicks, 5)
		setDefault(&c.HeartbeatTicks, 1)
	}
	if c.RTT == 0 && c.ElectionTicks == 0 && c.HeartbeatTicks == 0 {
		// A sleeping replica costs only its ticks.
		c.RTT, c.ElectionTicks, c.HeartbeatTicks = 100*time.Millisecond, 5, 1
	}
	setDefault(&c.RTT, 50*time.Millisecond)
	setDefault(&c.ElectionTicks, 10)
	setDefault(&c.HeartbeatTicks, 2)
	setDefault(&c.SnapshotEntries, 20_000)
	setDefault(&c.MinReferenceBytes, 128)
	setDefault(&c.SpillAfter, time.Minute)
	setDefault(&c.ProposeTimeout, 5*time.Second)
	setDefault(&c.ReconcileInterval, 5*time.Second)
	setDefault(&c.ReportInterval, 300*time.Millisecond)
	setDefault(&c.Silence, time.Second)
	setDefault(&c.CatalogPatience, 5*time.Minute)
	setDefault(&c.LowSpaceBytes, 1<<30)
	setDefault(&c.MinFetchBytes, 16<<20)
	setDefault(&c.ColdAbove, catalog.MaxReplicasPerHost)
	setDefault(&c.ColdAfter, 2*time.Minute)
	setDefault(&c.Memory.ReplicationBytes, defaultReplicationBytes)
	setDefault(&c.Memory.StateWorkers, defaultStateWorkers)
	setDefault(&c.MaxRunning, catalog.MaxReplicasPerHost)
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if c.Installer == nil {
		c.Installer = &swarm.Installer{}
	}
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	if c.BootClock == nil {
		c.BootClock = bootclock.Now
	}
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate reports everything that is wrong with c, joined into one error.
func (c *Config) Validate() error {
	var errs []error
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.DataDir == "" {
		fail("Config.DataDir: the data directory is not set")
	}
	if c.RTT < 5*time.Millisecond || c.RTT > time.Second {
		fail("Config.RTT: the engine's tick %v is not in [5ms, 1s]", c.RTT)
	}
	if c.HeartbeatTicks < 1 || c.ElectionTicks < 5*c.HeartbeatTicks {
		fail("Config.ElectionTicks: an election timeout of %d ticks is not at least 5 heartbeats of %d",
			c.ElectionTicks, c.HeartbeatTicks)
	}
	if c.MinReferenceBytes < 0 || c.SpillAfter < 0 {
		fail("Config.MinReferenceBytes and Config.SpillAfter: %d and %v must not be negative",
			c.MinReferenceBytes, c.SpillAfter)
	}
	if c.MaxLogBytes != 0 && c.MaxLogBytes < LeastLogBytes {
		fail("Config.MaxLogBytes: the log's bound of %d bytes is below %d", c.MaxLogBytes, LeastLogBytes)
	}
	if c.ColdAbove < 0 || c.ColdAbove > catalog.MaxReplicasPerHost {
		fail("Config.ColdAbove: %d is not in [1, %d]", c.ColdAbove, catalog.MaxReplicasPerHost)
	}
	if c.ColdAfter != 0 && (c.ColdAfter < time.Second || c.ColdAfter > 24*time.Hour) {
		fail("Config.ColdAfter: %v is not in [1s, 24h]", c.ColdAfter)
	}
	if c.RepairAfter != 0 && (c.RepairAfter < LeastRepairAfter || c.RepairAfter > MostRepairAfter) {
		fail("Config.RepairAfter: %v is not in [%v, %v]", c.RepairAfter, LeastRepairAfter, MostRepairAfter)
	}
	if m := c.Memory; m.StateWorkers != 0 && m.StateWorkers < 4 || m.ReplicationBytes < 0 || m.DedupFilterBytes < 0 {
		fail("Config.Memory: StateWorkers must be at least 4, and no size may be negative")
	}
	if c.MaxRunning != 0 && (c.MaxRunning < 8 || c.MaxRunning > 20_000) {
		fail("Config.MaxRunning: %d is not in [8, 20000]", c.MaxRunning)
	}
	if self, ok := c.self(); !ok {
		fail("Config.HostID: host %d is not in the list of hosts", c.HostID)
	} else if c.Single && (self.Role != catalog.HostFull || len(c.Hosts) > 1) {
		fail("Config.Single: a single host is a full host, and its list names no other host")
	} else if self.Role == catalog.HostFull && c.fullHosts() < 2 && !c.Single {
		fail("Config.Hosts: a fleet needs at least 2 full hosts, the list of hosts has %d", c.fullHosts())
	}
	seen := make(map[string]uint64)
	for i, h := range c.Hosts {
		errs = append(errs, h.validate())
		if slices.ContainsFunc(c.Hosts[:i], func(o HostSpec) bool { return o.ID == h.ID }) {
			fail("Config.Hosts: host %d is in the list of hosts twice", h.ID)
		}
		for _, address := range []string{h.RaftAddr, h.PeerAddr} {
			if other, ok := seen[address]; ok && address != "" {
				fail("Config.Hosts: address %s is given to host %d and to host %d", address, other, h.ID)
			}
			seen[address] = h.ID
		}
	}
	return errors.Join(errs...)
}

func (h *HostSpec) validate() error {
	if h.ID == 0 {
		return errors.New("HostSpec.ID: host ids begin at 1")
	}
	if h.Role != catalog.HostFull && h.Role != catalog.HostWitness {
		return fmt.Errorf("HostSpec.Role: host %d: the role is neither full nor witness", h.ID)
	}
	if len(h.Domain) > catalog.MaxDomainBytes {
		return fmt.Errorf("HostSpec.Domain: host %d: the domain is longer than %d bytes", h.ID, catalog.MaxDomainBytes)
	}
	return errors.Join(inField("HostSpec.RaftAddr", transport.CheckAddress(h.ID, "Raft", h.RaftAddr)),
		inField("HostSpec.PeerAddr", transport.CheckAddress(h.ID, "peer", h.PeerAddr)))
}

// inField puts a field's name before an error, if there is one.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", name, err)
}

func (c *Config) self() (HostSpec, bool) { return c.host(c.HostID) }

func (c *Config) host(id uint64) (HostSpec, bool) {
	i := slices.IndexFunc(c.Hosts, func(h HostSpec) bool { return h.ID == id })
	if i < 0 {
		return HostSpec{}, false
	}
	return c.Hosts[i], true
}

func (c *Config) fullHosts() (n int) {
	for _, h := range c.Hosts {
		if h.Role == catalog.HostFull {
			n++
		}
	}
	return n
}

// catalogMembers returns the members of the catalog of a fleet that is formed from the list: by id, the first 5 full hosts if
// there are so many, else the first 3, or all; with 2, the first witness host too. A replica's id is its rank.
func (c *Config) catalogMembers() []catalog.Replica {
	hosts := slices.SortedFunc(slices.Values(c.Hosts), func(a, b HostSpec) int { return cmp.Compare(a.ID, b.ID) })
	want := 3
	if c.fullHosts() >= 5 {
		want = 5
	}
	var members []catalog.Replica
	add := func(h HostSpec, birth catalog.Birth) {
		members = append(members, catalog.Replica{ID: queue.ReplicaID(len(members) + 1), HostID: h.ID, Birth: birth})
	}
	for _, h := range hosts {
		if h.Role == catalog.HostFull && len(members) < want {
			add(h, catalog.BirthInitial)
		}
	}
	if len(members) == 2 {
		if i := slices.IndexFunc(hosts, func(h HostSpec) bool { return h.Role == catalog.HostWitness }); i >= 0 {
			add(hosts[i], catalog.BirthWitness)
		}
	}
	return members
}

// listed returns Hosts as the catalog records hosts.
func (c *Config) listed() (hosts []catalog.Host) {
	for _, h := range c.Hosts {
		hosts = append(hosts, catalog.Host{
			ID: h.ID, Role: h.Role, RaftAddr: h.RaftAddr, PeerAddr: h.PeerAddr, ClientAddr: h.ClientAddr,
			Domain: h.Domain,
		})
	}
	return hosts
}

func (c *Config) logDir() string { return filepath.Join(c.DataDir, datadir.LogDir) }

// farBehind is the number of entries that a replica may lack and still count as level: half of what a cut keeps.
func (c *Config) farBehind() uint64 { return c.SnapshotEntries / 8 }
