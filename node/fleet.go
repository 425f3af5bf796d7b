package node

import (
	"cmp"
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
)

// Join takes the host of a configuration into a running fleet with a token of `tierq host token`. It does not run it: Open does, after that.
func Join(ctx context.Context, cfg Config, token string, log *zap.Logger) error {
	cfg.Hosts, log = slices.Clone(cfg.Hosts), cmp.Or(log, zap.NewNop())
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return err
	}
	for i, h := range cfg.Hosts {
		if anyPort(h.API) { // Open tells the fleet the address, once the port is bound.
			cfg.Hosts[i].API = NoAddress
		}
	}
	stores, err := cfg.openCerts(log)
	if err != nil {
		return err
	}
	n := &Node{cfg: cfg, log: log, certStores: stores, setup: newSetupWarnings(cfg, stores, log)}
	_, err = host.Join(ctx, n.hostConfig(Listeners{}), token)
	return err
}

// keptEvents is how many events a host keeps: a few hundred bytes each.
const keptEvents = 2000

// The methods that Node takes unchanged from package fleet. The aliases keep the embedded fields unexported.
type (
	hostCalls   = api.Hosts
	accessCalls = api.Access
	fleetCalls  interface {
		GrowQueue(ctx context.Context, name string, partitions uint32) (api.QueueInfo, error)
		CancelGrowth(ctx context.Context, name string) (api.QueueInfo, error)
		Growths(ctx context.Context, name string) ([]api.Growth, error)
		GroupPartitions(ctx context.Context, name string) (api.Partitions, error)
		PartitionCount(ctx context.Context, name string) (uint32, <-chan struct{})
		Options(shard uint64) (queue.QueueOptions, bool)
		Refresh(ctx context.Context) error
		Alive(id uint64) bool
		Serves(id, shard uint64) bool
		Settled(shard uint64, id queue.ReplicaID) bool
		Gone(ctx context.Context, shard uint64, groups []queue.GroupID) []queue.GroupID
	}
)

type replicaHost partition.Replica

// FullReplicas lists a shard's planned and started full replicas with their hosts.
func (n *Node) FullReplicas(shard uint64) (out []replicaHost) {
	for _, r := range n.member.FullReplicas(shard) {
		out = append(out, replicaHost(r))
	}
	return out
}

// LeaderFor returns the replica that should lead a queue of one partition; 0: whoever does.
func (n *Node) LeaderFor(shard uint64) queue.ReplicaID { return n.leaders.LeaderFor(shard) }

// openFleet makes the host's part in its fleet, which waits for the Raft host.
func (n *Node) openFleet() error {
	operator, err := n.cfg.operatorToken()
	n.member = fleet.NewMember(n.id, n.log)
	n.leaders = &fleet.Leaders{Member: n.member}
	n.growths = fleet.NewGrowths(n.member, n.metrics.failures.WithLabelValues(workGrowth), n.cfg.growthAt)
	n.quotas = fleet.NewQuotas(n.member, fleet.Bounds(n.cfg.Bounds), n.cfg.Trail.auditLog())
	n.access = fleet.NewAccess(n.quotas, n.cfg.needsTokens(), operator)
	n.hostCalls, n.accessCalls, n.fleetCalls = &fleet.Hosts{Leaders: n.leaders, Events: n.events}, n.access, n.growths
	return err
}

func (n *Node) onCatalog(v *catalog.View) {
	n.quotas.Follow(v)
	n.deletions.Follow(v)
	processFiles.Reserve(n, max(len(v.Hosts()), len(n.cfg.Hosts)))
	n.member.OnCatalog(v)
}

// Fleet implements api.Backend.
func (n *Node) Fleet() api.Fleet {
	v := n.member.View()
	f := api.Fleet{ID: v.Fleet().String(), Self: n.id, Version: n.cfg.Version, Uptime: n.member.Uptime(), CatalogVersion: v.Version()}
	if _, host, term, ok := n.raft.Leader(catalog.ShardID); ok {
		f.CatalogLeader, f.CatalogTerm = host, term
	} else {
		f.CatalogTerm = n.raft.LastTerm(catalog.ShardID)
	}
	for _, h := range v.Hosts() {
		f.Hosts = append(f.Hosts, n.member.HostInfo(h))
	}
	n.addCatalogStandings(f.Hosts)
	for _, l := range n.raft.CutLinks() {
		cut := api.CutLink{From: l.From, To: l.To, Raft: l.Port == host.RaftPort}
		if !cut.Raft {
			cut.Relay = n.raft.Relay(l.From, l.To)
		}
		f.CutLinks = append(f.CutLinks, cut)
	}
	for _, l := range n.raft.SlowLinks() {
		f.SlowLinks = append(f.SlowLinks, api.SlowLink{A: l.From, B: l.To})
	}
	f.Unjoined = v.Unjoined()
	return f
}
