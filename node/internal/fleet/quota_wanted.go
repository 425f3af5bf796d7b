package fleet

import (
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/queue"
)

// wantedTimeout bounds the wait for the other hosts' counts. The reports of a host that is late count instead.
const wantedTimeout = 250 * time.Millisecond

// wantedHere counts a tenant's charge in each replica of this host, without the messages that every group has finished.
func (qs *Quotas) wantedHere(v *catalog.View, tenant string) map[uint64]*peerv1.ShardCharge {
	charges := map[uint64]*peerv1.ShardCharge{}
	for _, shard := range qs.activeOf(v, tenant) {
		r, serves := qs.ServingReader(shard)
		state, counts := r.(interface{ WantedUsage() (queue.Usage, error) })
		if !serves || !counts {
			continue
		}
		if u, err := state.WantedUsage(); err == nil {
			charges[shard] = &peerv1.ShardCharge{Applied: uint64(u.Applied), Bytes: u.Charged()}
		}
	}
	return charges
}

// activeOf returns a tenant's open partitions that are not cold. A cold one has removed what is finished.
func (qs *Quotas) activeOf(v *catalog.View, tenant string) []uint64 {
	return slices.DeleteFunc(qs.Active(v), func(shard uint64) bool {
		q, _ := v.QueueOfShard(shard)
		return q.Tenant != tenant || !slices.Contains(q.Shards, shard)
	})
}

// wantedBytes counts a tenant's charge without the messages that every group has finished. All hosts are asked, and the
// most advanced replica counts: the home that has answered an ack has applied that ack.
func (qs *Quotas) wantedBytes(ctx context.Context, v *catalog.View, tenant string) (charged uint64) {
	newest := map[uint64]*peerv1.ShardCharge{}
	active := qs.activeOf(v, tenant)
	charged = qs.chargedBeside(tenant, active)
	for _, shard := range active {
		u := qs.shardUsage(v, shard)
		newest[shard] = &peerv1.ShardCharge{Applied: uint64(u.Applied), Bytes: u.Charged()}
	}
	var here map[uint64]*peerv1.ShardCharge
	var counted sync.WaitGroup
	counted.Go(func() { here = qs.wantedHere(v, tenant) })
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wantedTimeout)
	defer cancel()
	uses := qs.askOthers(ctx, v, &peerv1.TenantUseRequest{ChargesOf: tenant})
	counted.Wait()
	uses[qs.id] = &peerv1.TenantUseResponse{Charges: here}
	for shard, best := range newest {
		for _, use := range uses {
			c := use.GetCharges()[shard]
			if c != nil && (c.Applied > best.Applied || c.Applied == best.Applied && c.Bytes < best.Bytes) {
				best = c
			}
		}
		charged += best.Bytes
	}
	return charged
}

// askOthers sends a request to the other full hosts that are alive.
func (qs *Quotas) askOthers(ctx context.Context, v *catalog.View, request *peerv1.TenantUseRequest) hostUses {
	hosts := v.Hosts()
	answers := make([]*peerv1.TenantUseResponse, len(hosts))
	var asked sync.WaitGroup
	for i, h := range hosts {
		if h.ID != qs.id && h.Role == catalog.HostFull && qs.Alive(h.ID) {
			asked.Go(func() {
				c := peerv1connect.NewQuotaServiceClient(qs.raft.Peers().Client(h.ID))
				if resp, err := c.TenantUse(ctx, connect.NewRequest(request)); err == nil {
					answers[i] = resp.Msg
				}
			})
		}
	}
	asked.Wait()
	uses := hostUses{}
	for i, h := range hosts {
		uses[h.ID] = answers[i]
	}
	return uses
}
