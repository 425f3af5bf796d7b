package fleet

import (
	"context"
	"maps"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Local returns the partition of a shard if it is in service on this host, else nil.
func (m *Member) Local(shard uint64) *partition.Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.parts[shard]
}

// InService returns the partitions in service on this host, by shard.
func (m *Member) InService() map[uint64]*partition.Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.parts)
}

// Partition returns the partition of a shard on this host, or says which host to ask: its leader's as far as known,
// else an alive full replica's.
func (m *Member) Partition(shard uint64) (*partition.Partition, error) {
	part := m.Local(shard)
	if m.Closing() {
		return nil, code.New(code.ShuttingDown, "")
	}
	if m.raft.Halted(shard) || part == nil && m.Withholds(m.id, shard) {
		return nil, m.divert(shard)
	}
	if err := m.detour(shard); err != nil {
		return nil, err
	}
	if part != nil {
		return part, nil
	}
	if host := m.servingHost(shard); host != 0 {
		return nil, m.Elsewhere(host, &code.Error{Code: code.NotReplica, Effect: code.EffectNone})
	}
	return nil, &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 100,
		Text: "no host that holds the partition can be reached now: repeat after a pause"}
}

// divert is Divergent for a call that may be forwarded.
func (m *Member) divert(shard uint64) error {
	e := m.Divergent(shard)
	if e.LeaderHost == 0 {
		return e
	}
	return &api.ElsewhereError{Host: e.LeaderHost, Cause: e}
}

// servingHost returns another host that can answer for a shard, the leader's if possible; 0 if there is none.
func (m *Member) servingHost(shard uint64) uint64 {
	_, leader, _, _ := m.raft.Leader(shard)
	return hostToAsk(m.FullReplicas(shard), leader, m.id, func(host uint64) bool {
		return m.takesCalls(host) && m.raft.Follows(host, shard) && !m.Withholds(host, shard)
	})
}

// takesCalls says whether a host answers at its peer port. A host that has just started has had no answer yet.
func (m *Member) takesCalls(host uint64) bool {
	return m.raft.Peers().Answers(host) || m.inGrace(host)
}

// hostToAsk chooses the host to ask about a shard: its leader's, else the first other one of its full replicas that is
// alive; 0 when there is none.
func hostToAsk(replicas []partition.Replica, leader, self uint64, alive func(host uint64) bool) (host uint64) {
	for _, r := range replicas {
		switch {
		case r.Host == self || !alive(r.Host):
		case r.Host == leader:
			return leader
		case host == 0:
			host = r.Host
		}
	}
	return host
}

// Homes returns the host of a group's home in each shard. For a shard that this host does not serve, Homes returns the
// hosts of the full replicas. It leaves out those that are silent or stalled, unless all are.
func (m *Member) Homes(shards []uint64, group string) (hosts []uint64) {
	for _, shard := range shards {
		if part, err := m.Partition(shard); err == nil {
			hosts = append(hosts, part.HomeHost(group))
			continue
		}
		if home := m.coldHome(shard, group); home != 0 && m.Serves(home, shard) {
			hosts = append(hosts, home)
			continue
		}
		var all, working []uint64
		for _, r := range m.FullReplicas(shard) {
			if all = append(all, r.Host); m.Works(r.Host) {
				working = append(working, r.Host)
			}
		}
		if len(working) == 0 {
			working = all
		}
		hosts = append(hosts, working...)
	}
	return hosts
}

// PartitionOf returns a queue and one of its partitions, which it wakes.
func (m *Member) PartitionOf(
	ctx context.Context, name string, p api.Partition,
) (catalog.Queue, *partition.Partition, error) {
	q, shard, err := m.Locate(ctx, name, p)
	if err != nil {
		return q, nil, err
	}
	part, err := m.Wake(ctx, shard)
	return q, part, err
}

// PartitionOfGroups is PartitionOf for calls about groups: partitions that are not open yet have them too.
func (m *Member) PartitionOfGroups(
	ctx context.Context, name string, p api.Partition,
) (catalog.Queue, *partition.Partition, error) {
	q, shard, err := m.LocateGroups(ctx, name, p)
	if err != nil {
		return q, nil, err
	}
	part, err := m.Wake(ctx, shard)
	return q, part, err
}

// LocateGroups is Locate for calls about groups.
func (m *Member) LocateGroups(ctx context.Context, name string, p api.Partition) (catalog.Queue, uint64, error) {
	q, err := m.Queue(ctx, name)
	if err != nil || p == nil || int(*p) < len(q.Shards) {
		return m.Locate(ctx, name, p)
	}
	v := m.View()
	if int(*p) >= len(v.AllShards(q)) {
		if v, err = m.raft.ReadCatalog(ctx); err != nil {
			return q, 0, err
		}
	}
	q, _ = QueueIn(ctx, v, name)
	all := v.AllShards(q)
	if int(*p) >= len(all) {
		return q, 0, code.New(code.UnknownPartition, "partition: %d, queue %q has %d, numbered from 0",
			*p, q.Name, len(q.Shards))
	}
	return q, all[*p], nil
}

// quorumAt is the state of a shard whose leader is taken to be on a host. Only that one knows it; but a leader that is silent leads
// no more, also while those that are left cannot elect another one.
func (m *Member) quorumAt(shard, leaderHost uint64) uint32 {
	switch {
	case m.raft.Halted(shard):
		return partition.QuorumHalted
	case leaderHost == 0 || m.HandsOn(leaderHost, shard):
		return partition.QuorumElecting
	case !m.Works(leaderHost) || !m.hasQuorum(shard, leaderHost):
		return partition.QuorumElecting
	}
	return partition.QuorumHealthy
}

// Gone lists those groups of a shard that exist no more, and never will; none when that cannot be told here now.
func (m *Member) Gone(ctx context.Context, shard uint64, groups []queue.GroupID) (gone []queue.GroupID) {
	if m.Placement(shard).Deleted {
		return groups
	}
	if m.Holds(shard) {
		_ = m.Read(ctx, shard, func(part *partition.Partition) error { gone = part.Gone(ctx, groups); return nil })
	}
	return gone
}

// WhyClosed is the answer to calls that wait at a partition when the partition closes.
func (m *Member) WhyClosed(shard uint64) *code.Error {
	switch p, ok := m.raft.Catalog().Placement(shard); {
	case !ok || p.Deleted:
		return code.New(code.UnknownQueue, "the queue was deleted: create it again, or use another one")
	case m.Closing():
		return code.New(code.ShuttingDown, "")
	case !m.Holds(shard):
		return code.New(code.NotReplica, "the partition has moved away from this host: go to another one")
	}
	return code.New(code.Unavailable, "this host's replica of the partition has stopped: go to another host")
}

// Put takes a partition into service.
func (m *Member) Put(part *partition.Partition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.parts[part.Shard()] = part
	m.lobby.Tell(part.Shard())
	m.signalLocked()
}

// Take takes a shard's partition out of service, for the caller to close; nil if there is none.
func (m *Member) Take(shard uint64) *partition.Partition {
	m.mu.Lock()
	defer m.mu.Unlock()
	part := m.parts[shard]
	delete(m.parts, shard)
	m.signalLocked()
	return part
}

// TakeAll is Take for all partitions.
func (m *Member) TakeAll() map[uint64]*partition.Partition {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := maps.Clone(m.parts)
	clear(m.parts)
	return all
}

// BeginClose refuses all further calls for partitions with SHUTTING_DOWN.
func (m *Member) BeginClose() {
	m.closing.Store(true)
	m.lobby.Tell(m.lobby.Shards()...)
}

// Closing says whether BeginClose was called.
func (m *Member) Closing() bool { return m.closing.Load() }

// OnLeader takes up a shard's leader. Like the other callbacks of the Raft host, it does not block.
func (m *Member) OnLeader(shard uint64, leader queue.ReplicaID, term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if part := m.parts[shard]; part != nil {
		part.LeaderChanged(leader, term)
	}
	m.signalLocked()
}

// OnEnded wakes who waits for another leader, or replaces homes: a host is silent.
func (m *Member) OnEnded(uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, part := range m.parts {
		part.Nudge()
	}
	m.signalLocked()
}

// OnHealth has every partition and every waiting receive look at the hosts again.
func (m *Member) OnHealth() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, part := range m.parts {
		part.Wake()
	}
	m.lobby.Tell(m.lobby.Shards()...)
	m.signalLocked()
}

// OnCatalog takes up a newer catalog.
func (m *Member) OnCatalog(v *catalog.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.catalog
	m.catalog = v
	close(m.news)
	m.news = make(chan struct{})
	var changed []uint64
	known := was != nil
	if known {
		changed, known = v.ChangedSince(was.Version())
	}
	if !known {
		changed = slices.AppendSeq(m.lobby.Shards(), maps.Keys(m.parts))
	}
	for _, shard := range changed {
		if part := m.parts[shard]; part != nil {
			part.CatalogChanged(was, v)
		}
	}
	m.lobby.Tell(changed...)
	if !known || resizesQueues(was, v, changed) {
		close(m.resized)
		m.resized = make(chan struct{})
	}
	if !known || changesQueues(was, v, changed) {
		for _, part := range m.parts {
			part.QueuesChanged()
		}
	}
	m.signalLocked()
}

// resizesQueues says whether a change of some shards has given a name in use another number of partitions.
func resizesQueues(was, now *catalog.View, shards []uint64) bool {
	resized := func(q catalog.Queue, _ bool) bool {
		before, inUse := was.Queue(q.Tenant, q.Name)
		after, _ := now.Queue(q.Tenant, q.Name)
		return inUse && len(before.Shards) != len(after.Shards)
	}
	return slices.ContainsFunc(shards, func(shard uint64) bool {
		return resized(was.QueueOfShard(shard)) || resized(now.QueueOfShard(shard))
	})
}

// changesQueues says whether a change of some shards has made, removed or changed a queue.
func changesQueues(was, now *catalog.View, shards []uint64) bool {
	return len(shards) == 0 || slices.ContainsFunc(shards, func(shard uint64) bool {
		before, _ := was.QueueOfShard(shard)
		after, _ := now.QueueOfShard(shard)
		return before.Key() != after.Key() || before.Options != after.Options
	})
}
