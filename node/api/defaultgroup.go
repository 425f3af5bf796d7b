package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/refusal"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// EnsureDefaultGroup creates the default group in one partition, at a host that holds the partition. A default group
// that exists keeps its policy.
func (s *Server) EnsureDefaultGroup(ctx context.Context, queueName string, partition uint32) error {
	_, err := groupService{s}.CreateGroup(ctx, connect.NewRequest(&tierqv1.CreateGroupRequest{
		Queue: queueName, Name: DefaultGroup, Partition: &partition,
	}))
	if err != nil && refusal.Of(err).Code == code.GroupExistsMismatch {
		return nil
	}
	return err
}
