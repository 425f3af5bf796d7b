// Package fleet is a host's part in its fleet: what the host knows of the other hosts and of the catalog, and the work
// that spans partitions.
//
// A Member answers questions, and finds the partitions in service here. The other types build on a Member, and each
// owns the state of one job: Growths adds partitions to queues, Leaders spreads leaders, Hosts changes the fleet's
// hosts, Access has tenants and tokens, and Quotas holds tenants to their limits. All are safe for concurrent use.
package fleet

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/bounded"
	"github.com/tierq/tierq/node/internal/partition"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Member is this host as a member of its fleet.
type Member struct {
	id      uint64
	log     *zap.Logger
	raft    *host.RaftHost
	started time.Time
	closing atomic.Bool

	addressing   atomic.Pointer[addressing]
	backupsSince atomic.Pointer[time.Time] // nil: no backups are expected
	// standbyStatus is the last result of MeasureStandbys.
	standbyStatus atomic.Pointer[tierqv1.StandbyStatus]
	lobby         partition.Lobby
	coldReads     bounded.Group // of receives

	mu      sync.RWMutex
	parts   map[uint64]*partition.Partition // in service, by shard
	notify  chan struct{}                   // closed and replaced at every change of leaders, replicas or the catalog
	catalog *catalog.View
	news    chan struct{} // closed and replaced at every change of the catalog
	resized chan struct{} // the same if a queue has grown or gone
}

// NewMember returns a Member whose callbacks can be given to a Raft host. Call Attach before that host starts.
func NewMember(id uint64, log *zap.Logger) *Member {
	return &Member{
		id: id, log: log, started: time.Now(),
		parts: map[uint64]*partition.Partition{}, notify: make(chan struct{}), news: make(chan struct{}),
		resized: make(chan struct{}),
	}
}

// Attach gives the Member its Raft host.
func (m *Member) Attach(raft *host.RaftHost) { m.raft, m.catalog = raft, raft.Catalog() }

// Uptime is the time since this host started.
func (m *Member) Uptime() time.Duration { return time.Since(m.started) }

// View is the catalog as this host last saw it.
func (m *Member) View() *catalog.View {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.catalog
}

// FreshView is the catalog as it is now, or if it has no quorum, as this host last saw it.
func (m *Member) FreshView(ctx context.Context) *catalog.View {
	v, _ := m.TryFreshView(ctx)
	return v
}

// TryFreshView is FreshView, and also says whether the view has every change from before the call.
func (m *Member) TryFreshView(ctx context.Context) (_ *catalog.View, fresh bool) {
	if m.CutOff(catalog.ShardID) {
		return m.raft.Catalog(), false
	}
	brief, cancel := partition.Briefly(ctx)
	defer cancel()
	if v, err := m.raft.ReadCatalog(brief); err == nil {
		return v, true
	}
	return m.raft.Catalog(), false
}

// Refresh brings what Options says to the catalog's state of now.
func (m *Member) Refresh(ctx context.Context) error {
	_, err := m.raft.ReadCatalog(ctx)
	return err
}

// Changed returns a channel that is closed at the next change of leaders, replicas or the catalog.
func (m *Member) Changed() <-chan struct{} {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.notify
}

func (m *Member) signalLocked() {
	close(m.notify)
	m.notify = make(chan struct{})
}

// Change proposes a change of the catalog, and returns its refusal.
func (m *Member) Change(ctx context.Context, c catalog.Command) (catalog.Result, error) {
	res, err := m.raft.ProposeCatalog(ctx, c)
	if err != nil {
		return res, err
	}
	return res, res.Err()
}

// fencedTries is how often a change that only flips one option is tried on what somebody else has just changed.
const fencedTries = 5

// RetryFenced repeats a change while somebody else has changed the same thing first.
func RetryFenced[T any](change func() (T, error)) (T, error) {
	for try := 1; ; try++ {
		if out, err := change(); !code.Is(err, code.MutationFenced) || try == fencedTries {
			return out, err
		}
	}
}

// LeadsCatalog says whether this host leads the catalog now, as far as it knows.
func (m *Member) LeadsCatalog() bool {
	_, host, _, ok := m.raft.Leader(catalog.ShardID)
	return ok && host == m.id
}

// Elsewhere names a host that can answer; the refusal carries its API address for clients that go there themselves.
func (m *Member) Elsewhere(host uint64, cause *code.Error) error {
	h, ok := m.View().Host(host)
	if !ok {
		return cause
	}
	cause.LeaderHost, cause.LeaderAPI = host, address.Told(h.ClientAddr)
	return &api.ElsewhereError{Host: host, Cause: cause}
}

// Alive says whether a host was heard of lately; this host is alive.
func (m *Member) Alive(id uint64) bool {
	alive, _ := m.heard(id)
	return alive
}

// Works says whether a host is alive, and not stalled.
func (m *Member) Works(id uint64) bool { return m.Alive(id) && m.raft.HostState(id) != host.Stalled }

// Slow says whether a host is slow.
func (m *Member) Slow(id uint64) bool { return m.raft.HostState(id) == host.Slow }

// Ended says whether another host's connections have ended, as they do with its process.
func (m *Member) Ended(id uint64) bool { return m.raft.Peers().Lost(id) }

// heard is host.Alive, but a host gets the time to report for the first time after this one started. A host
// that has reported and then lost its connections gets no such time.
func (m *Member) heard(id uint64) (bool, time.Duration) {
	alive, silent := m.raft.Alive(id)
	if !alive && m.inGrace(id) {
		return true, 0
	}
	return alive, silent
}

// inGrace says whether this host is too young to tell anything from another host's silence.
func (m *Member) inGrace(id uint64) bool {
	peers := m.raft.Peers()
	return m.Uptime() < startGrace && (peers.Process(id) == 0 || !peers.Lost(id))
}

// startGrace is how long after its own start a host takes the others for alive: it has not heard them yet.
const startGrace = 3 * time.Second

// HostInfo describes a host, and whether it is heard of.
func (m *Member) HostInfo(h catalog.Host) api.HostInfo {
	alive, silent := m.heard(h.ID)
	info := api.HostInfo{
		ID: h.ID, Role: h.Role.String(), Peer: h.PeerAddr, Domain: h.Domain, Alive: alive, Silent: silent,
		API: address.Told(h.ClientAddr), APIUnspecified: address.Unspecified(h.ClientAddr),
		Refused: !alive && m.raft.Peers().Refusal(h.ID) != "", Health: m.health(h.ID, alive),
		Standby: m.View().Standby(h.ID),
	}
	if cold := m.raft.Cold(); alive && cold.On() {
		behind, known := cold.CatchingUp(h.ID)
		info.ColdBehind, info.ColdComparing = behind, !known
	}
	return info
}

// ClockOf says how far a host's wall clock is ahead of this one's, and whether the host takes it up.
func (m *Member) ClockOf(id uint64) (offset time.Duration, refused, known bool) {
	if id == m.id {
		return 0, m.raft.Clock().Skewed(), true
	}
	return m.raft.Peers().ClockOffset(id)
}
