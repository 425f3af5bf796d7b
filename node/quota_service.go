package node

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
)

// quotaService implements the peer API's QuotaService.
type quotaService struct{ n *Node }

// catchUp waits briefly for a version of the catalog that the calling host has seen.
func (s quotaService) catchUp(ctx context.Context, version uint64) {
	if s.n.raft.Catalog().Version() < version {
		s.n.fleetView(ctx)
	}
}

func (s quotaService) ReserveGroups(
	ctx context.Context, req *connect.Request[peerv1.ReserveGroupsRequest],
) (*connect.Response[peerv1.ReserveGroupsResponse], error) {
	n, r := s.n, req.Msg
	s.catchUp(ctx, r.CatalogVersion)
	err := n.quotas.groups.reserve(ctx, r, func() groupRoom {
		v := n.raft.Catalog()
		return groupRoom{
			tenant: n.countGroups(v, v.Queues(r.Tenant)...), maxTenant: n.quotas.bounds.in(v, r.Tenant).MaxGroups,
			all: n.countGroups(v, v.AllQueues()...), maxAll: n.quotas.bounds.MaxGroups,
		}
	})
	return connect.NewResponse(&peerv1.ReserveGroupsResponse{}), peer.ToConnect(err)
}

func (s quotaService) SettleGroups(
	ctx context.Context, req *connect.Request[peerv1.SettleGroupsRequest],
) (*connect.Response[peerv1.SettleGroupsResponse], error) {
	s.catchUp(ctx, req.Msg.CatalogVersion)
	if req.Msg.Changed != nil {
		s.n.quotas.groups.note(s.n.raft.Catalog(), req.Msg.Changed)
	}
	if req.Msg.Id != 0 {
		s.n.quotas.groups.release(req.Msg.Id)
	}
	return connect.NewResponse(&peerv1.SettleGroupsResponse{}), nil
}

func (s quotaService) TenantUse(
	context.Context, *connect.Request[peerv1.TenantUseRequest],
) (*connect.Response[peerv1.TenantUseResponse], error) {
	return connect.NewResponse(s.n.quotas.use()), nil
}
