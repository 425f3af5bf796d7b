package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/code"
)

// catalogTimeout bounds the wait for the shards of a new queue to be served.
const catalogTimeout = 8 * time.Second

// afterCommit bounds a wait for the effects of a change that is already committed. It leaves a fifth of the remaining
// time for the answer, because a caller whose time runs out could not tell that the change was made.
func afterCommit(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := catalogTimeout
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/5*4)
	}
	return context.WithTimeout(ctx, wait)
}

// Queue finds a queue in the local view, and asks the catalog linearizably before it says that there is none.
func (m *Member) Queue(ctx context.Context, name string) (catalog.Queue, error) {
	if q, ok := QueueIn(ctx, m.View(), name); ok {
		return q, nil
	}
	v, err := m.raft.ReadCatalog(ctx)
	if err != nil {
		return catalog.Queue{}, err
	}
	return queueOrRefusal(ctx, v, name)
}

// FreshQueue is Queue, but asks the catalog first if the catalog has a quorum.
func (m *Member) FreshQueue(ctx context.Context, name string) (catalog.Queue, error) {
	if v, fresh := m.TryFreshView(ctx); fresh {
		return queueOrRefusal(ctx, v, name)
	}
	return m.Queue(ctx, name)
}

func queueOrRefusal(ctx context.Context, v *catalog.View, name string) (catalog.Queue, error) {
	if q, ok := QueueIn(ctx, v, name); ok {
		return q, nil
	}
	if err := Outlived(ctx, v); err != nil {
		return catalog.Queue{}, err
	}
	return catalog.Queue{}, UnknownQueue(ctx, v, name)
}

// Locate finds a queue and the shard of one of its partitions. It also asks the catalog linearizably before it says
// that a partition does not exist: the queue may have grown.
func (m *Member) Locate(ctx context.Context, name string, p api.Partition) (q catalog.Queue, shard uint64, err error) {
	if q, err = m.Queue(ctx, name); err != nil {
		return q, 0, err
	}
	if p != nil && int(*p) >= len(q.Shards) && *p < catalog.MaxPartitions {
		v, err := m.raft.ReadCatalog(ctx)
		if err != nil {
			return q, 0, err
		}
		if now, ok := QueueIn(ctx, v, name); ok {
			q = now
		}
	}
	shard, err = m.ShardOf(q, p)
	return q, shard, err
}

// ShardOf finds a partition's shard; without a partition, the only one's.
func (m *Member) ShardOf(q catalog.Queue, p api.Partition) (uint64, error) {
	switch {
	case p == nil && len(q.Shards) > 1:
		return 0, &api.SeveralError{Queue: m.QueueInfo(q)}
	case p == nil:
		return q.Shards[0], nil
	case int(*p) >= len(q.Shards):
		return 0, code.New(code.UnknownPartition, "partition: %d, queue %q has %d, numbered from 0", *p, q.Name, len(q.Shards))
	}
	return q.Shards[*p], nil
}

// PartitionCount implements api.Backend.
func (m *Member) PartitionCount(ctx context.Context, name string) (uint32, <-chan struct{}) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if q, _ := QueueIn(ctx, m.catalog, name); len(q.Shards) > 0 {
		return uint32(len(q.Shards)), m.resized
	}
	return 0, m.news
}

// AwaitServed waits until each shard is known here, its leader too if this host has a replica, and its witnesses are members, so that a publish right after
// the creation works, and one host may be lost from then on: without its witness a queue of two full replicas has no quorum
// but both. It is a courtesy: the queue exists either way.
func (m *Member) AwaitServed(ctx context.Context, q catalog.Queue) {
	ctx, cancel := afterCommit(ctx)
	defer cancel()
	for {
		changed := m.Changed()
		served := true
		for _, s := range q.Shards {
			_, known := m.View().Placement(s) // what the catalog has answered may not have come here yet
			if _, _, _, ok := m.raft.Leader(s); !known || !ok && m.Holds(s) && !m.unborn(s) || !m.complete(s) {
				served = false
			}
		}
		if served {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// AwaitOptions waits until the replicas here have applied a queue's options. It is a courtesy: their leaders bring the
// shards to the catalog's options in any case.
func (m *Member) AwaitOptions(ctx context.Context, q catalog.Queue) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	for _, shard := range q.Shards {
		if part := m.Local(shard); part != nil && m.raft.Follows(m.id, shard) {
			part.AwaitOptions(ctx, q.Options)
		}
	}
}

// QueueInfo describes a queue without its state.
func (m *Member) QueueInfo(q catalog.Queue) api.QueueInfo {
	v := m.View()
	info := Describe(v, q, m.Leadership)
	if seen, _ := v.QueueByID(q.ID); seen.LabelsVersion > q.LabelsVersion {
		q = seen // The result of a command has no labels.
	}
	info.Labels, info.LabelsVersion = q.Labels, q.LabelsVersion
	return info
}

// Describe describes a queue as v places it, with what leadership says of each shard.
func Describe(v *catalog.View, q catalog.Queue, leadership func(shard uint64) api.PartitionInfo) api.QueueInfo {
	if grown, ok := v.QueueByID(q.ID); ok && len(grown.Shards) > len(q.Shards) {
		q = grown // The caller's record is older than the growth, and would show neither the growth nor its result.
	}
	info := api.QueueInfo{Name: q.Name, ID: q.ID, Options: q.Options, Replicas: q.Replicas, Witnesses: q.Witnesses}
	info.PartitionsChanging = uint32(v.Changing(q))
	if g, ok := v.Growth(q.ID); ok && !g.Opened {
		info.GrowingTo = uint32(len(v.AllShards(q)))
	}
	for i, shard := range q.Shards {
		part := leadership(shard)
		part.Number = uint32(i)
		if placement, ok := v.Placement(shard); ok {
			for _, r := range placement.Replicas {
				if r.State == catalog.ReplicaRemoved || r.State == catalog.ReplicaRetired {
					continue
				}
				h, _ := v.Host(r.HostID)
				part.Replicas = append(part.Replicas,
					api.ReplicaInfo{Replica: r.ID, Host: r.HostID, Role: roleName(r), API: address.Told(h.ClientAddr)})
			}
		}
		info.Partitions = append(info.Partitions, part)
	}
	return info
}

// Leadership describes a partition's leader and quorum as far as this host knows them.
func (m *Member) Leadership(shard uint64) api.PartitionInfo {
	info := m.Leader(shard)
	if info.Cold || info.LeaderHost != m.id {
		return info
	}
	if m.raft.Cold().Is(shard) && info.QuorumState == partition.QuorumHealthy {
		info.QuorumState, info.DataCopies = m.ColdQuorum(shard)
		return info
	}
	info.DataCopies = uint32(m.raft.InSync(shard))
	if part := m.Local(shard); part != nil && info.QuorumState == partition.QuorumHealthy {
		info.QuorumState = part.QuorumState()
	}
	return info
}

// Leader is Leadership without what only the leader knows. It never waits for a replica.
func (m *Member) Leader(shard uint64) api.PartitionInfo {
	info := api.PartitionInfo{Shard: shard}
	if _, host, term, ok := m.raft.Leader(shard); ok {
		h, _ := m.View().Host(host)
		info.LeaderHost, info.LeaderAPI, info.Term = host, address.Told(h.ClientAddr), term
	} else {
		info.Term = m.raft.LastTerm(shard)
	}
	info.QuorumState, info.Cold = m.quorumAt(shard, info.LeaderHost), m.raft.Cold().Rests(shard)
	if info.Cold && info.QuorumState == partition.QuorumHealthy {
		info.QuorumState, info.DataCopies = m.ColdQuorum(shard)
	}
	return info
}

func roleName(r catalog.Replica) string {
	switch {
	case r.Birth == catalog.BirthWitness:
		return "witness"
	case r.Birth == catalog.BirthNonVoting && !r.Member:
		return "non-voting"
	}
	return "full"
}

// QualifiedName is a queue's name beside those of all tenants: of another tenant than the default one, after it and a slash.
func QualifiedName(q catalog.Queue) string {
	if q.Tenant == catalog.DefaultTenant {
		return q.Name
	}
	return q.Tenant + "/" + q.Name
}

// TenantName names the tenant of a shard; empty if the shard has no queue.
func TenantName(v *catalog.View, shard uint64) string {
	q, _ := v.QueueOfShard(shard)
	return q.Tenant
}

// QueueName names the queue of a shard; empty if there is none.
func QueueName(v *catalog.View, shard uint64) string {
	q, _ := v.QueueOfShard(shard)
	return q.Name
}

// PartitionName returns the queue of a shard, and QUEUE/PARTITION as the shard commands take it.
func PartitionName(v *catalog.View, shard uint64) (catalog.Queue, string) {
	q, _ := v.QueueOfShard(shard)
	p, _ := v.Placement(shard)
	return q, fmt.Sprintf("%s/%d", q.Name, p.Partition)
}
