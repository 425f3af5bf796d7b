package fleet

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// reservationLife ends the reservations of a host that has died.
	reservationLife = 30 * time.Second
	// reservationWait is how long a creation waits for the outcome of others that may take its room.
	reservationWait = 500 * time.Millisecond
	// groupLook is how old the counts of running partitions may be. The arbiter is told of each new group anyway.
	groupLook = 100 * time.Millisecond
)

// groupArbiter keeps the reservations for groups that are being created. The zero value is ready, and safe for
// concurrent use.
type groupArbiter struct {
	mu      sync.Mutex
	pending map[uint64]reservation // by id
	ended   chan struct{}          // closed when a reservation ends; nil: nobody waits

	toldMu sync.Mutex             // taken after mu
	told   map[uint64]queue.Usage // by shard: changes that this host may not have applied or heard of yet
}

type reservation struct {
	*peerv1.ReserveGroupsRequest
	until time.Time
}

// groupRoom is the groups of one tenant and of all tenants, and their limits on each host.
type groupRoom struct {
	name              string // of the tenant
	tenant, all       hostGroups
	maxTenant, maxAll uint32
}

// refusal returns nil if there is room for need.
func (r groupRoom) refusal(need hostGroups) *code.Error {
	for _, host := range slices.Sorted(maps.Keys(need)) {
		switch more := need[host]; {
		case r.all[host]+more > r.maxAll:
			return code.New(code.LimitReached, "host %d may hold %d groups, counted in each partition, and has no room "+
				"for %d more: delete groups, or raise bounds.max_groups in the hosts' configuration", host, r.maxAll, more)
		case r.tenant[host]+more > r.maxTenant:
			return code.New(code.LimitReached, "the tenant may have %d groups on each host, counted in each partition, "+
				"and this call adds %d to the %d on host %d: delete groups, or raise the quota with %s",
				r.maxTenant, more, r.tenant[host], host,
				advice.RaiseQuota(r.name, "max-groups", uint64(r.maxTenant), uint64(r.tenant[host]+more)))
		}
	}
	return nil
}

// reserve refuses with LimitReached if the stored groups leave no room, and with QuotaExceeded, which clients repeat,
// if other reservations are in the way for too long.
func (a *groupArbiter) reserve(ctx context.Context, r *peerv1.ReserveGroupsRequest, count func() groupRoom) error {
	ctx, cancel := context.WithTimeout(ctx, reservationWait)
	defer cancel()
	for {
		ended, err := a.try(r, count)
		if ended == nil {
			return err
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return &code.Error{Code: code.QuotaExceeded, Effect: code.EffectNone, RetryAfterMs: 200,
				Text: "other groups are being created, and may use up the quota of groups: repeat after a pause"}
		}
	}
}

// try returns a channel if the answer depends on other reservations.
func (a *groupArbiter) try(r *peerv1.ReserveGroupsRequest, count func() groupRoom) (<-chan struct{}, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(a.pending, func(_ uint64, p reservation) bool { return now.After(p.until) })
	room, need := count(), maps.Clone(r.Groups)
	type place struct {
		tenant, key string
		host        uint64
	}
	reserved := map[place]uint32{}
	for _, p := range a.pending {
		for host, groups := range p.Groups {
			at := place{p.Tenant, p.Key, host}
			reserved[at] = max(reserved[at], groups)
		}
	}
	maps.DeleteFunc(need, func(host uint64, n uint32) bool { return n <= reserved[place{r.Tenant, r.Key, host}] })
	if refusal := room.refusal(need); refusal != nil {
		return nil, refusal
	}
	for at, groups := range reserved {
		if room.all[at.host] += groups; at.tenant == r.Tenant {
			room.tenant[at.host] += groups
		}
	}
	if room.refusal(need) != nil {
		if a.ended == nil {
			a.ended = make(chan struct{})
		}
		return a.ended, nil
	}
	if a.pending == nil {
		a.pending = map[uint64]reservation{}
	}
	a.pending[r.Id] = reservation{r, now.Add(reservationLife)}
	return nil, nil
}

func (a *groupArbiter) release(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.pending, id); a.ended != nil {
		close(a.ended)
		a.ended = nil
	}
}

// note remembers the groups of a partition.
func (a *groupArbiter) note(r *peerv1.ShardReport) {
	a.toldMu.Lock()
	defer a.toldMu.Unlock()
	if a.told == nil {
		a.told = map[uint64]queue.Usage{}
	}
	if applied := queue.Index(r.AppliedIndex); applied > a.told[r.ShardId].Applied {
		a.told[r.ShardId] = queue.Usage{Applied: applied, Groups: r.Groups}
	}
}

// newest returns the groups of known, unless a later change was noted. It forgets a partition that does not exist.
func (a *groupArbiter) newest(shard uint64, known queue.Usage, exists bool) uint32 {
	a.toldMu.Lock()
	defer a.toldMu.Unlock()
	if told := a.told[shard]; exists && told.Applied > known.Applied {
		return told.Groups
	}
	delete(a.told, shard)
	return known.Groups
}

// quotaService implements the peer API's QuotaService.
type quotaService struct{ qs *Quotas }

// Service returns what other hosts call on the peer API.
func (qs *Quotas) Service() peerv1connect.QuotaServiceHandler { return quotaService{qs} }

// catchUp waits briefly for a version of the catalog that the calling host has seen.
func (s quotaService) catchUp(ctx context.Context, version uint64) {
	if s.qs.raft.Catalog().Version() < version {
		s.qs.FreshView(ctx)
	}
}

func (s quotaService) ReserveGroups(
	ctx context.Context, req *connect.Request[peerv1.ReserveGroupsRequest],
) (*connect.Response[peerv1.ReserveGroupsResponse], error) {
	r := req.Msg
	s.catchUp(ctx, r.CatalogVersion)
	err := s.qs.groups.reserve(ctx, r, func() groupRoom {
		sum, all := s.qs.sumOf(r.Tenant, groupLook)
		return groupRoom{
			tenant: sum.groups, maxTenant: s.qs.limitsOf(s.qs.raft.Catalog(), r.Tenant).MaxGroups,
			all: all, maxAll: s.qs.bounds.MaxGroups, name: r.Tenant,
		}
	})
	return connect.NewResponse(&peerv1.ReserveGroupsResponse{}), peer.ToConnect(err)
}

func (s quotaService) SettleGroups(
	ctx context.Context, req *connect.Request[peerv1.SettleGroupsRequest],
) (*connect.Response[peerv1.SettleGroupsResponse], error) {
	s.catchUp(ctx, req.Msg.CatalogVersion)
	if req.Msg.Changed != nil {
		s.qs.groups.note(req.Msg.Changed)
		s.qs.Recount(req.Msg.Changed.ShardId)
	}
	if req.Msg.Id != 0 {
		s.qs.groups.release(req.Msg.Id)
	}
	return connect.NewResponse(&peerv1.SettleGroupsResponse{}), nil
}

func (s quotaService) TenantUse(
	_ context.Context, r *connect.Request[peerv1.TenantUseRequest],
) (*connect.Response[peerv1.TenantUseResponse], error) {
	if tenant := r.Msg.GetChargesOf(); tenant != "" {
		return connect.NewResponse(&peerv1.TenantUseResponse{Charges: s.qs.wantedHere(s.qs.View(), tenant)}), nil
	}
	return connect.NewResponse(s.qs.use()), nil
}
