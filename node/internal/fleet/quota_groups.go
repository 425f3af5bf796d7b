package fleet

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Groups live in their partitions, so no log orders all creations of a tenant. The host that takes a creation first
// reserves room at an arbiter, the catalog's leader. If that host cannot answer, each host is its own arbiter: groups
// can still be created, and only creations at the same moment through several hosts can pass the quota.

// arbiterTimeout bounds a call to the arbiter.
const arbiterTimeout = 2 * time.Second

// hostGroups counts groups by host id.
type hostGroups map[uint64]uint32

// add counts groups on every host that has a full replica of a shard.
func (h hostGroups) add(v *catalog.View, shard uint64, groups uint32) {
	p, _ := v.Placement(shard)
	for _, r := range p.Replicas {
		if groups > 0 && holdsGroups(r) {
			h[r.HostID] += groups
		}
	}
}

// countGroups adds up the groups of some queues. A partition that is not open yet counts the groups that it will get.
func (qs *Quotas) countGroups(v *catalog.View, queues ...catalog.Queue) hostGroups {
	sum := hostGroups{}
	for _, q := range queues {
		for p, shard := range v.AllShards(q) {
			groups := qs.shardGroups(v, shard)
			if p >= len(q.Shards) {
				groups = max(groups, qs.shardGroups(v, q.Shards[0]))
			}
			sum.add(v, shard, groups)
		}
	}
	return sum
}

func (qs *Quotas) shardGroups(v *catalog.View, shard uint64) uint32 {
	return qs.groups.newest(shard, qs.shardUsage(v, shard), true)
}

// AdmitGroup reserves room for a group in those of the partitions that lack the group; p nil means all partitions.
func (qs *Quotas) AdmitGroup(ctx context.Context, q catalog.Queue, p api.Partition, name string) (done func(), err error) {
	v := qs.raft.Catalog()
	shards := v.AllShards(q)
	var lacking []uint32
	for i, shard := range shards {
		if (p == nil || int(*p) == i) && !qs.HoldsGroup(shard, name) {
			lacking = append(lacking, uint32(i))
		}
	}
	key := fmt.Sprintf("group %d/%s", q.ID, name)
	if p != nil {
		key += fmt.Sprintf("/%d", *p)
	}
	reserve := func() (func(), error) {
		need := hostGroups{}
		for _, i := range lacking {
			// A partition's first group is what drains that partition.
			if low := qs.raft.LowMemory(shards[i]); low != 0 && qs.shardGroups(v, shards[i]) > 0 {
				return nil, memory.Refusal(low, "new groups")
			}
			need.add(v, shards[i], 1)
		}
		return qs.reserveGroups(ctx, q.Tenant, key, need)
	}
	if done, err = reserve(); err == nil {
		return done, nil
	}
	// A repeated creation must pass at the quota, and this host may not know of the first one.
	assumed := len(lacking)
	if lacking = qs.stillLacking(ctx, q, lacking, name); len(lacking) == assumed {
		return nil, err
	}
	return reserve()
}

// HoldsGroup says whether this host's replica of a shard serves and has a group.
func (qs *Quotas) HoldsGroup(shard uint64, name string) (holds bool) {
	qs.Peek(shard, func(part *partition.Partition) { _, holds = part.State().GroupByName(name) })
	return holds
}

// stillLacking asks partitions for a group, and returns those that do not confirm it. A creation begins at the first
// partition, so the others are asked only if the first has the group.
func (qs *Quotas) stillLacking(ctx context.Context, q catalog.Queue, partitions []uint32, name string) []uint32 {
	ctx, cancel := partition.Briefly(ctx)
	defer cancel()
	has := func(p uint32) bool {
		found, _ := qs.HasGroup(ctx, q.Name, p, name) // The refusal stands if a partition cannot tell.
		return found
	}
	if !has(partitions[0]) {
		return partitions
	}
	found := make([]bool, slices.Max(partitions)+1)
	var asked sync.WaitGroup
	for _, p := range partitions[1:] {
		asked.Go(func() { found[p] = has(p) })
	}
	asked.Wait()
	return slices.DeleteFunc(partitions[1:], func(p uint32) bool { return found[p] })
}

// admitGrowth reserves room for the groups that a growth copies. The new partitions have no hosts yet, so they are
// assumed to lie as the present ones do.
func (qs *Quotas) admitGrowth(ctx context.Context, name string, partitions uint32) (done func(), err error) {
	q, err := qs.Queue(ctx, name)
	if err != nil {
		return nil, err
	}
	if part, err := qs.Partition(q.Shards[0]); err == nil {
		part.Freshen(ctx)
	}
	v, need := qs.FreshView(ctx), hostGroups{}
	if q, ok := v.QueueByID(q.ID); ok && partitions <= catalog.MaxPartitions { // The catalog refuses the rest.
		for p := len(v.AllShards(q)); p < int(partitions); p++ {
			need.add(v, q.Shards[p%len(q.Shards)], qs.shardGroups(v, q.Shards[0]))
		}
	}
	return qs.reserveGroups(ctx, q.Tenant, fmt.Sprintf("growth %d", q.ID), need)
}

// arbiter returns the host that orders creations of groups.
func (qs *Quotas) arbiter() peerv1connect.QuotaServiceClient {
	if _, host, _, ok := qs.raft.Leader(catalog.ShardID); ok && host != qs.id && qs.raft.Peers().Answers(host) {
		return peerv1connect.NewQuotaServiceClient(qs.raft.Peers().Client(host))
	}
	return quotaService{qs}
}

// reserveGroups sets room aside until done is called.
func (qs *Quotas) reserveGroups(ctx context.Context, tenant, key string, need hostGroups) (done func(), err error) {
	if len(need) == 0 {
		return func() {}, nil
	}
	r := &peerv1.ReserveGroupsRequest{
		Id: partition.Operation(0), Tenant: tenant, Key: key, Groups: need, CatalogVersion: qs.raft.Catalog().Version(),
	}
	// The call outlives its caller, who would otherwise leave a reservation behind.
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), arbiterTimeout)
	defer cancel()
	arbiter := qs.arbiter()
	_, err = arbiter.ReserveGroups(call, connect.NewRequest(r))
	if err = peer.FromConnect(err); err != nil && !code.Is(err, code.LimitReached) && !code.Is(err, code.QuotaExceeded) {
		qs.log.Debug("the arbiter of groups does not answer: this host decides", zap.Error(err))
		arbiter = quotaService{qs}
		_, err = arbiter.ReserveGroups(ctx, connect.NewRequest(r))
	}
	if err != nil {
		return nil, peer.FromConnect(err)
	}
	return func() { qs.settleGroups(ctx, arbiter, &peerv1.SettleGroupsRequest{Id: r.Id}) }, nil
}

// GroupsChanged tells the arbiter of a creation or deletion before the caller learns of it.
func (qs *Quotas) GroupsChanged(ctx context.Context, shard uint64, u queue.Usage) {
	qs.settleGroups(ctx, qs.arbiter(), &peerv1.SettleGroupsRequest{
		Changed: &peerv1.ShardReport{ShardId: shard, AppliedIndex: uint64(u.Applied), Groups: u.Groups},
	})
}

func (qs *Quotas) settleGroups(ctx context.Context, to peerv1connect.QuotaServiceClient, r *peerv1.SettleGroupsRequest) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), arbiterTimeout)
	defer cancel()
	r.CatalogVersion = qs.raft.Catalog().Version()
	if _, err := to.SettleGroups(ctx, connect.NewRequest(r)); err != nil {
		qs.log.Debug("the arbiter of groups was not told: reports and timeouts will correct it", zap.Error(err))
	}
}
