package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxUnreplicated bounds the queues that one answer names.
const maxUnreplicated = 10_000

// Layout is what a new queue gets unless its creation says otherwise: one replica on a single server, else the layout
// that an operator has set, else three full replicas, or two and a witness.
func Layout(v *catalog.View, down []uint64) (replicas, witnesses uint32) {
	switch set, isSet := v.NewLayout(); {
	case v.Single():
		return 1, 0
	case isSet:
		return set.Replicas, set.Witnesses
	case replacesAHost(v, down):
		return 2, 1
	}
	l := replicated(v)
	return l.Replicas, l.Witnesses
}

// replacesAHost says whether a fleet of 2 + 1 has a third full host only beside a full host that is down. A queue of
// three replicas would keep the dead host in the fleet for ever.
func replacesAHost(v *catalog.View, down []uint64) bool {
	up := map[catalog.HostRole]int{}
	for _, h := range v.Hosts() {
		if v.HostState(h.ID) == catalog.HostActive && !slices.Contains(down, h.ID) {
			up[h.Role]++
		}
	}
	return up[catalog.HostFull] < 3 && up[catalog.HostWitness] > 0 && !v.HasQueueOfThree()
}

func replicated(v *catalog.View) catalog.Replicate {
	full, witness, domains := 0, false, map[string]bool{}
	for _, h := range v.Hosts() {
		switch {
		case v.HostState(h.ID) != catalog.HostActive:
		case h.Role == catalog.HostWitness:
			witness = true
		default:
			full++
			domains[cmp.Or(h.Domain, fmt.Sprint("\x00", h.ID))] = true
		}
	}
	// Full hosts in only two failure domains can hold no queue of three replicas.
	if len(domains) >= 3 || full >= 3 && !witness {
		return catalog.Replicate{Replicas: 3}
	}
	return catalog.Replicate{Replicas: 2, Witnesses: 1}
}

// Replicate is an api.ReplicateFunc.
func (m *Member) Replicate(ctx context.Context, dryRun bool) (*tierqv1.ReplicateResponse, error) {
	if m.View().Single() {
		m.raft.AwaitListed(ctx) // The other hosts may have been started a moment ago.
	}
	v, err := m.raft.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	layout := replicated(v)
	if ofOne := hasQueueOfOne(v); ofOne || v.Single() {
		if err := v.MayReplicate(layout); err != nil {
			return nil, err
		}
		if ofOne && !dryRun {
			if _, err := m.Change(ctx, &layout); err != nil {
				return nil, err
			}
			v = m.raft.Catalog()
		}
	}
	left := v.Unreplicated()
	return &tierqv1.ReplicateResponse{
		Replicas: layout.Replicas, Witnesses: layout.Witnesses,
		Queues: unreplicatedQueues(v, left), PartitionsLeft: uint32(len(left)), Blocked: m.replicationBlocked(v, left),
	}, nil
}

// hasQueueOfOne says whether a queue's layout has one replica. A queue that a restore is filling counts.
func hasQueueOfOne(v *catalog.View) bool {
	all := slices.Concat(v.AllQueues(), v.Queues(catalog.StagingTenant))
	return slices.ContainsFunc(all, func(q catalog.Queue) bool { return q.Replicas == 1 })
}

func unreplicatedQueues(v *catalog.View, shards []uint64) (out []*tierqv1.UnreplicatedQueue) {
	left := map[uint64]uint32{}
	for _, shard := range shards {
		p, _ := v.Placement(shard)
		left[p.QueueID]++
	}
	for _, q := range v.AllQueues() {
		if n := left[q.ID]; n > 0 && len(out) < maxUnreplicated {
			out = append(out, &tierqv1.UnreplicatedQueue{Tenant: q.Tenant, Queue: q.Name, PartitionsLeft: n})
		}
	}
	return out
}

// replicationBlocked says what keeps the shards that are left from getting on; "" if nothing is known to.
func (m *Member) replicationBlocked(v *catalog.View, left []uint64) string {
	if len(left) == 0 {
		return ""
	}
	for _, h := range v.Hosts() {
		if v.HostState(h.ID) == catalog.HostActive && !m.Alive(h.ID) {
			return fmt.Sprintf("host %d is silent: start it", h.ID)
		}
	}
	for _, planned := range m.raft.Planned() {
		if !planned.Possible() && slices.Contains(left, planned.Shard) {
			return planned.Reason
		}
	}
	return ""
}
