package nodetest

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// shard is the full replicas of one partition on the hosts that run; at least one.
type shard []*partition.Partition

// catalog returns a view with every queue whose creation was answered.
func (f *Fleet) catalog(ctx context.Context) (*catalog.View, error) {
	hosts := f.running()
	for _, spec := range f.specs {
		if h := hosts[spec.ID]; h != nil && spec.API != "" {
			ctx, cancel := partition.Briefly(ctx)
			defer cancel()
			err := h.Member.Refresh(ctx)
			return h.Member.View(), err
		}
	}
	return nil, errors.New("no full host runs")
}

// eachShard visits the partitions of all queues of all tenants.
func (f *Fleet) eachShard(ctx context.Context, visit func(shard) error) error {
	v, err := f.catalog(ctx)
	if err != nil {
		return err
	}
	for _, q := range v.AllQueues() {
		if err := f.eachShardOf(q, visit); err != nil {
			return fmt.Errorf("queue %q: %w", q.Name, err)
		}
	}
	return nil
}

func (f *Fleet) eachShardOf(q catalog.Queue, visit func(shard) error) error {
	hosts := f.running()
	for i, id := range q.Shards {
		var s shard
		for _, spec := range f.specs {
			if h := hosts[spec.ID]; h != nil {
				if p := h.Member.Local(id); p != nil {
					s = append(s, p)
				}
			}
		}
		if len(s) == 0 {
			return fmt.Errorf("no host serves partition %d", i)
		}
		if err := visit(s); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	return nil
}

// groups reads the groups after a barrier.
func (s shard) groups(ctx context.Context) ([]queue.GroupInfo, error) {
	ctx, cancel := partition.Briefly(ctx)
	defer cancel()
	if err := s[0].Barrier(ctx); err != nil {
		return nil, err
	}
	return s[0].State().Groups(), nil
}

// work asks the home of a group.
func (s shard) work(ctx context.Context, g queue.GroupInfo) (home.Work, error) {
	ctx, cancel := partition.Briefly(ctx)
	defer cancel()
	for _, p := range s {
		if p.Self() == g.Home {
			return p.Work(ctx, g.Name)
		}
	}
	return home.Work{}, fmt.Errorf("the home of group %q is on a host that is stopped", g.Name)
}
