package fleet

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
)

// ReadFresh reads a partition after a barrier, and leaves a cold partition cold.
func (m *Member) ReadFresh(
	ctx context.Context, name string, p api.Partition, read func(*partition.Partition) error,
) error {
	_, shard, err := m.Locate(ctx, name, p)
	if err != nil {
		return err
	}
	return m.Read(ctx, shard, func(part *partition.Partition) error {
		if err := part.Barrier(ctx); err != nil {
			return err
		}
		return read(part)
	})
}

// ReadGroup is ReadFresh for one group.
func (m *Member) ReadGroup(
	ctx context.Context, name string, p api.Partition, group string, read func(partition.Group) error,
) error {
	_, shard, err := m.LocateGroups(ctx, name, p)
	if err != nil {
		return err
	}
	return m.Read(ctx, shard, func(part *partition.Partition) error {
		g, err := part.Group(ctx, name, group)
		if err != nil {
			return err
		}
		return read(g)
	})
}
