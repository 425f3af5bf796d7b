package host

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/queue/code"
)

// The methods of RaftHost that concern the fleet: its catalog, its hosts and their links.

// Port names a port at which a host listens to the other hosts, as the configuration does.
type Port string

// The ports between hosts.
const (
	RaftPort Port = health.RaftPort
	PeerPort Port = health.PeerPort
)

// Link is the way from one host to a port of another host.
type Link struct {
	From, To uint64
	Port     Port
}

// Fleet returns the fleet's id, zero while this host knows none.
func (h *RaftHost) Fleet() catalog.FleetID { return h.roster.Fleet() }

// Catalog returns the newest catalog that this host has seen; never nil. Before the fleet is formed it is empty.
func (h *RaftHost) Catalog() *catalog.View { return h.roster.Catalog() }

// AwaitCatalog returns nil once Catalog has at least a version.
func (h *RaftHost) AwaitCatalog(ctx context.Context, version uint64) error {
	return h.roster.Await(ctx, version)
}

// ProposeCatalog proposes a catalog command, here or at a host that holds the catalog. The result may be a refusal
// (Result.Err). The command is repeated until it is answered or ctx ends, because applying a catalog command twice does
// no harm. After a success Catalog has the change, unless ctx ends first.
func (h *RaftHost) ProposeCatalog(ctx context.Context, c catalog.Command) (catalog.Result, error) {
	return h.catalog.Propose(ctx, c)
}

// ReadCatalog returns a catalog that contains every change that was acknowledged before the call.
func (h *RaftHost) ReadCatalog(ctx context.Context) (*catalog.View, error) {
	return h.catalog.Read(ctx)
}

// CreateQueue fills in the defaults of the options, creates a queue, and returns the queue as the catalog has it.
// Refusals are *code.Error with EffectNone. A repeat returns the same queue. If the registered hosts cannot take the
// layout, the call waits a few seconds for the other listed hosts.
func (h *RaftHost) CreateQueue(ctx context.Context, c catalog.CreateQueue) (catalog.Queue, error) {
	return h.catalog.CreateQueue(ctx, c)
}

// DeleteQueue deletes a queue. Each host removes its replicas of the queue later.
func (h *RaftHost) DeleteQueue(ctx context.Context, c catalog.DeleteQueue) error {
	_, err := h.catalog.Change(ctx, &c)
	return err
}

// CreateJoinToken makes a token with which one host can join the fleet within ttl. The fleet keeps only its hash.
func (h *RaftHost) CreateJoinToken(
	ctx context.Context, ttl time.Duration,
) (token string, expires time.Time, err error) {
	if ttl <= 0 || ttl > MaxJoinTokenTTL {
		return "", time.Time{}, code.New(code.InvalidArgument, "ttl: %v, use up to %v", ttl, MaxJoinTokenTTL)
	}
	return h.joiner.CreateToken(ctx, ttl)
}

// AwaitListed waits a few seconds for the hosts of this host's list that have not registered yet.
func (h *RaftHost) AwaitListed(ctx context.Context) { h.catalog.AwaitListed(ctx) }

// Alive says whether a host has reported or answered within Config.Silence, and how long ago. This host is alive. A
// host that was never heard counts as silent since this host's start.
func (h *RaftHost) Alive(hostID uint64) (alive bool, since time.Duration) {
	return h.roster.Alive(hostID)
}

// Reachable says whether a host is alive and not stalled, and Raft messages between it and this host arrive in both
// directions. A host of an older version is reachable while it is alive.
func (h *RaftHost) Reachable(hostID uint64) bool { return h.roster.Reachable(hostID) }

// DownHosts returns the fleet's hosts that are silent, stalled or cut off from most other hosts, by id. This host may
// be among them. A host that has just started has had no time to hear the others, and takes them to be up.
func (h *RaftHost) DownHosts() (ids []uint64) { return h.roster.DownHosts() }

// Ended counts the hosts that were found to have ended, and the elections that were begun for their shards.
func (h *RaftHost) Ended() (hosts, elections uint64) {
	return h.crashes.Counts()
}

// CutLinks returns the links of the whole fleet by which nothing arrives although both hosts run, by receiver and
// sender. A cut shows within three times Config.Silence. A cut peer link stays in the list while a Relay replaces it.
func (h *RaftHost) CutLinks() []Link { return exported(h.roster.Verdict().Cut) }

// Follows says whether a host is not stalled, and Raft links it with the leader of a shard, as far as this host knows.
func (h *RaftHost) Follows(hostID, shard uint64) bool { return h.roster.Follows(hostID, shard) }

// Detour returns the host that leads a shard, if that host takes this host's calls, and this host's replica cannot
// serve: this host is stalled, or a link between the two is cut. The calls should then go to the leader.
func (h *RaftHost) Detour(shard uint64) (leaderHost uint64, ok bool) {
	return h.roster.Detour(shard)
}
