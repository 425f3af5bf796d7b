package fleet

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/host/catalog"
)

// The messages that no group matches give way to a tenant's quota and to a filling disk. A partition knows neither, and
// may be cold, so the host of its leader has it evict.

const (
	evictEvery      = time.Second
	evictTimeout    = 3 * time.Second
	evictionsAtOnce = 8
)

// EvictUnmatched runs until stop is called.
//
// Once a second, the leader's host evicts unmatched messages for a quota or a full disk, even in a cold partition.
func (qs *Quotas) EvictUnmatched() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		for tick := time.Tick(evictEvery); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
				qs.evictRound(ctx, qs.View())
			}
		}
	})
	return func() { cancel(); done.Wait() }
}

func (qs *Quotas) evictRound(ctx context.Context, v *catalog.View) {
	short := map[uint64]bool{}
	for _, h := range v.Hosts() {
		if h.Role == catalog.HostFull && qs.Alive(h.ID) && qs.raft.SpaceIsShort(h.ID) {
			short[h.ID] = true
		}
	}
	if len(short) == 0 && !slices.ContainsFunc(allTenants(v), func(t catalog.Tenant) bool { return t.MaxBytes != 0 }) {
		return
	}
	var evictions errgroup.Group
	evictions.SetLimit(evictionsAtOnce)
	shares := map[string]float64{}
	for shard, c := range qs.withUnmatched() {
		if _, host, _, ok := qs.raft.Leader(shard); !ok || host != qs.id || ctx.Err() != nil {
			continue
		}
		share, known := shares[c.tenant]
		if !known {
			share = qs.shareWithinQuota(ctx, v, c.tenant)
			shares[c.tenant] = share
		}
		if slices.ContainsFunc(c.replicas, func(r catalog.Replica) bool { return holdsGroups(r) && short[r.HostID] }) {
			share = 0
		}
		if share < 1 {
			evictions.Go(func() error { return qs.evict(ctx, shard, uint64(share*float64(c.unmatched))) })
		}
	}
	if err := evictions.Wait(); err != nil {
		qs.log.Debug("unmatched messages not evicted yet", zap.Error(err))
	}
}

// withUnmatched returns the shards that hold evictable messages.
func (qs *Quotas) withUnmatched() map[uint64]counted {
	s := &qs.sums
	s.mu.Lock()
	defer s.mu.Unlock()
	qs.lookLocked(qs.raft.Catalog(), time.Since(s.looked) >= quotaLook)
	shards := make(map[uint64]counted, len(s.unmatched))
	for shard := range s.unmatched {
		shards[shard] = s.shards[shard]
	}
	return shards
}

// shareWithinQuota returns how much of a tenant's unmatched messages fits beside its other messages; 1 or more for all.
func (qs *Quotas) shareWithinQuota(ctx context.Context, v *catalog.View, tenant string) float64 {
	t, _ := v.Tenant(tenant)
	sum, _ := qs.sumOf(tenant, evictEvery)
	if t.MaxBytes == 0 || sum.unmatched == 0 || sum.charged+sum.unmatched <= t.MaxBytes {
		return 1
	}
	return float64(t.MaxBytes-min(t.MaxBytes, qs.wantedBytes(ctx, v, tenant))) / float64(sum.unmatched)
}

func (qs *Quotas) evict(ctx context.Context, shard, keepBytes uint64) error {
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	part, err := qs.Wake(ctx, shard)
	if err != nil {
		return err
	}
	return part.EvictUnmatched(ctx, keepBytes)
}
