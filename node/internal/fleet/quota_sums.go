package fleet

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// sums adds up what the partitions hold, by tenant. It changes by difference: a look counts only the shards anew that
// run or have changed. The zero value is ready, and safe for concurrent use.
type sums struct {
	mu      sync.Mutex
	view    *catalog.View // of the last look
	looked  time.Time
	active  []uint64 // at the last look
	shards  map[uint64]counted
	tenants map[string]*tenantSum
	groups  hostGroups // of all tenants
	// unmatched has the shards with evictable messages.
	unmatched map[uint64]struct{}

	changedMu sync.Mutex // taken after mu
	changed   map[uint64]struct{}
}

// counted is what the sums have of one shard.
type counted struct {
	tenant          string
	replicas        []catalog.Replica
	stored, charged uint64
	groups          uint32
	unmatched       uint64 // not a part of charged
}

// tenantSum is what the partitions of a tenant hold together.
type tenantSum struct {
	// stored is the bodies, headers and keys, and charged what the byte quota counts for them.
	stored, charged uint64
	groups          hostGroups
	shards          int
	unmatched       uint64
}

// Recount says that the usage of some shards may be another one, although they do not run. It does not block.
func (qs *Quotas) Recount(shards ...uint64) {
	s := &qs.sums
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	if s.changed == nil {
		s.changed = map[uint64]struct{}{}
	}
	for _, shard := range shards {
		s.changed[shard] = struct{}{}
	}
}

// sumOf returns a tenant's sum, and the groups of all tenants. The counts of running shards are at most so old.
func (qs *Quotas) sumOf(tenant string, age time.Duration) (sum tenantSum, all hostGroups) {
	s := &qs.sums
	s.mu.Lock()
	defer s.mu.Unlock()
	qs.lookLocked(qs.raft.Catalog(), time.Since(s.looked) >= age)
	sum = *cmp.Or(s.tenants[tenant], &tenantSum{groups: hostGroups{}})
	sum.groups = maps.Clone(sum.groups)
	return sum, maps.Clone(s.groups)
}

// chargedBeside returns what the byte quota charges for a tenant's shards, without some of them.
func (qs *Quotas) chargedBeside(tenant string, shards []uint64) (charged uint64) {
	s := &qs.sums
	s.mu.Lock()
	defer s.mu.Unlock()
	qs.lookLocked(qs.raft.Catalog(), time.Since(s.looked) >= quotaLook)
	if t := s.tenants[tenant]; t != nil {
		charged = t.charged
	}
	for _, shard := range shards {
		if c := s.shards[shard]; c.tenant == tenant {
			charged -= c.charged
		}
	}
	return charged
}

func (qs *Quotas) lookLocked(v *catalog.View, running bool) {
	s := &qs.sums
	s.changedMu.Lock()
	shards := slices.Collect(maps.Keys(s.changed))
	s.changed = nil
	s.changedMu.Unlock()
	var more []uint64
	known := s.view != nil
	if known {
		more, known = v.ChangedSince(s.view.Version())
	}
	if !known {
		more, s.shards, s.tenants, s.groups = v.Shards(), map[uint64]counted{}, map[string]*tenantSum{}, hostGroups{}
		s.unmatched = map[uint64]struct{}{}
	}
	if shards = append(shards, more...); running {
		active := qs.Active(v)
		shards, s.active, s.looked = slices.Concat(shards, active, s.active), active, time.Now()
	}
	for _, g := range v.Growths() {
		shards = append(shards, g.Shards...)
	}
	slices.Sort(shards)
	for _, shard := range slices.Compact(shards) {
		s.set(shard, qs.count(v, shard))
	}
	s.view = v
}

// count reads a shard. A partition that is not open yet counts the groups that it will get, and no bytes.
func (qs *Quotas) count(v *catalog.View, shard uint64) (c counted) {
	q, ok := v.QueueOfShard(shard)
	u := qs.shardUsage(v, shard)
	groups := qs.groups.newest(shard, u, ok)
	if !ok || q.Tenant == catalog.StagingTenant {
		return c
	}
	p, _ := v.Placement(shard)
	if int(p.Partition) >= len(q.Shards) {
		groups, u = max(groups, qs.shardGroups(v, q.Shards[0])), queue.Usage{}
	}
	if groups == 0 && u.Bytes+u.OverheadBytes == 0 {
		return c
	}
	return counted{q.Tenant, p.Replicas, u.Bytes, u.Charged(), groups, u.UnmatchedBytes}
}

func (s *sums) set(shard uint64, c counted) {
	if was, ok := s.shards[shard]; ok {
		s.add(was, -1)
		delete(s.shards, shard)
		delete(s.unmatched, shard)
	}
	if c.tenant != "" {
		s.add(c, +1)
		s.shards[shard] = c
	}
	if c.unmatched > 0 {
		s.unmatched[shard] = struct{}{}
	}
}

func (s *sums) add(c counted, sign int) {
	t := s.tenants[c.tenant]
	if t == nil {
		t = &tenantSum{groups: hostGroups{}}
		s.tenants[c.tenant] = t
	}
	t.stored, t.charged = t.stored+uint64(sign)*c.stored, t.charged+uint64(sign)*c.charged
	t.unmatched += uint64(sign) * c.unmatched
	for _, r := range c.replicas {
		if holdsGroups(r) {
			t.groups[r.HostID] += uint32(sign) * c.groups
			s.groups[r.HostID] += uint32(sign) * c.groups
		}
	}
	if t.shards += sign; t.shards == 0 {
		delete(s.tenants, c.tenant)
	}
}

func holdsGroups(r catalog.Replica) bool {
	return r.Birth != catalog.BirthWitness && r.State <= catalog.ReplicaStarted
}
