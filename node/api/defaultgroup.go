package api

import (
	"context"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// EnsureDefaultGroup creates the default group in one partition, at a host that holds the partition. A default group
// that exists keeps its policy.
func (s *Server) EnsureDefaultGroup(ctx context.Context, queueName string, partition uint32) error {
	_, err := groupService{s}.CreateGroup(ctx, connect.NewRequest(&tierqv1.CreateGroupRequest{
		Queue: queueName, Name: DefaultGroup, Partition: &partition,
	}))
	return err
}
