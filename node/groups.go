package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// group reads the group of a call, after a barrier.
func (n *Node) group(ctx context.Context, name string, p api.Partition, group string) (partition.Group, error) {
	_, part, err := n.member.PartitionOfGroups(ctx, name, p)
	if err != nil {
		return partition.Group{}, err
	}
	return part.Group(ctx, name, group)
}

// atHome is group at the group's home, or says which host that is.
func (n *Node) atHome(ctx context.Context, name string, p api.Partition, group string) (partition.Group, error) {
	g, err := n.group(ctx, name, p, group)
	if err != nil {
		return g, err
	}
	return g, g.AtHome()
}

// CreateGroup implements api.Backend.
func (n *Node) CreateGroup(ctx context.Context, r api.CreateGroup) (api.GroupInfo, error) {
	q, part, err := n.member.PartitionOfGroups(ctx, r.Queue, r.Partition)
	if err != nil {
		return api.GroupInfo{}, err
	}
	have, exists := part.State().GroupByName(r.Name)
	named := r.Config.DeadLetterQueue
	if !exists {
		r = withSQSPolicy(q, r)
	}
	first := queue.ReplicaID(0)
	if r.HomeHost != 0 && !exists { // The host may have left since the group was created.
		if first, err = n.member.ReplicaOn(part.Shard(), r.HomeHost); err != nil {
			return api.GroupInfo{}, err
		}
	}
	// Skip the check if the group exists with this dead-letter queue: the call is a repeat.
	if !exists || have.Config.DeadLetterQueue != r.Config.DeadLetterQueue {
		// The policy of an SQS queue outlasts its dead-letter queue, and must not keep receives from their group.
		err := n.mayNameDeadLetterQueue(ctx, part.Shard(), r.Config.DeadLetterQueue)
		if err != nil && (named != "" || !code.Is(err, code.UnknownQueue)) {
			return api.GroupInfo{}, err
		}
	}
	return part.CreateGroup(ctx, r, first)
}

// ListGroups implements api.Backend.
func (n *Node) ListGroups(ctx context.Context, name string, p api.Partition) (groups []api.GroupInfo, err error) {
	_, shard, err := n.member.LocateGroups(ctx, name, p)
	if err != nil {
		return nil, err
	}
	err = n.member.Read(ctx, shard, func(part *partition.Partition) (err error) {
		groups, err = part.ListGroups(ctx, name)
		return err
	})
	return groups, err
}

// DeleteGroup implements api.Backend.
func (n *Node) DeleteGroup(ctx context.Context, name string, p api.Partition, group string, id queue.GroupID) error {
	g, err := n.group(ctx, name, p, group)
	if err == nil && id != 0 {
		err = n.growths.ClosedGroup(ctx, name, p, g.Info(), id)
	}
	if err != nil {
		return err
	}
	return g.Delete(ctx)
}

// ResetGroup implements api.Backend.
func (n *Node) ResetGroup(ctx context.Context, name string, p api.Partition, group string, start queue.Start) (api.GroupInfo, error) {
	g, err := n.group(ctx, name, p, group)
	if err != nil {
		return api.GroupInfo{}, err
	}
	return g.Reset(ctx, start)
}

// MoveGroup implements api.Backend.
func (n *Node) MoveGroup(ctx context.Context, name string, p api.Partition, group string, toHost uint64) (api.GroupInfo, error) {
	g, err := n.group(ctx, name, p, group)
	if err != nil {
		return api.GroupInfo{}, err
	}
	to, err := n.member.ReplicaOn(g.Shard(), toHost)
	if err != nil {
		return api.GroupInfo{}, err
	}
	return g.Move(ctx, to, toHost)
}

// ConfigureGroup implements api.Backend. Zero limits keep those of the group, unless ctx comes from
// api.WithLimitsRemoved. The same holds for an empty filter and api.WithFilterRemoved.
func (n *Node) ConfigureGroup(ctx context.Context, name string, p api.Partition, group string, cfg queue.GroupConfig, version uint64) (api.GroupInfo, error) {
	g, err := n.group(ctx, name, p, group)
	if err != nil {
		return api.GroupInfo{}, err
	}
	if cfg.DeadLetterQueue != g.Info().Config.DeadLetterQueue {
		if err := n.mayNameDeadLetterQueue(ctx, g.Shard(), cfg.DeadLetterQueue); err != nil {
			return api.GroupInfo{}, err
		}
	}
	if cfg.Limits == (queue.Limits{}) && !api.RemovesLimits(ctx) {
		cfg.Limits = g.Info().Config.Limits
	}
	if cfg.Filter == "" && !api.RemovesFilter(ctx) {
		cfg.Filter = g.Info().Config.Filter
	}
	return g.Configure(ctx, n.asSQSGroup(g, cfg), version)
}

// PauseGroup implements api.Backend.
func (n *Node) PauseGroup(ctx context.Context, name string, p api.Partition, group string, paused bool) (api.GroupInfo, error) {
	return fleet.RetryFenced(func() (api.GroupInfo, error) {
		g, err := n.group(ctx, name, p, group)
		if err != nil {
			return api.GroupInfo{}, err
		}
		return g.Pause(ctx, paused)
	})
}

// Consumers implements api.Backend at the group's home.
func (n *Node) Consumers(
	ctx context.Context, name string, p api.Partition, group string, withMessages bool,
) (out api.Consumers, err error) {
	err = n.member.ReadGroup(ctx, name, p, group, func(g partition.Group) (err error) {
		if err = g.AtHome(); err == nil {
			out, err = g.Consumers(withMessages)
		}
		return err
	})
	return out, err
}

// ClaimIdle implements api.Backend at the group's home.
func (n *Node) ClaimIdle(ctx context.Context, r api.ClaimIdle) (api.Claimed, error) {
	g, err := n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return api.Claimed{}, err
	}
	return g.ClaimIdle(ctx, r)
}

// Explain implements api.Backend at the group's home.
func (n *Node) Explain(ctx context.Context, r api.Explain) (api.Explanation, error) {
	g, err := n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return api.Explanation{}, err
	}
	return g.Explain(ctx, r)
}

// ListDead implements api.Backend on any replica.
func (n *Node) ListDead(ctx context.Context, r api.Dead) (list []queue.DeadLetter, next queue.Address, err error) {
	err = n.member.ReadGroup(ctx, r.Queue, r.Partition, r.Group, func(g partition.Group) (err error) {
		list, next, err = g.ListDead(ctx, r)
		return err
	})
	return list, next, err
}

// RedriveDead implements api.Backend at the group's home.
func (n *Node) RedriveDead(ctx context.Context, r api.Dead) (api.DeadReply, error) {
	g, err := n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return api.DeadReply{}, err
	}
	return g.RedriveDead(ctx, r)
}

// PurgeDead implements api.Backend at the group's home.
func (n *Node) PurgeDead(ctx context.Context, r api.Dead) (api.DeadReply, error) {
	g, err := n.atHome(ctx, r.Queue, r.Partition, r.Group)
	if err != nil {
		return api.DeadReply{}, err
	}
	return g.PurgeDead(ctx, r)
}
