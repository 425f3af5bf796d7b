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

// WarnFunc returns the warning for a consumer of a queue's default group, or "". It must be cheap.
type WarnFunc func(ctx context.Context, queue string) string

// warning returns the warning for a receive that this host has served.
func (s *Server) warning(ctx context.Context, r Receive) string {
	if s.warn == nil || r.Group != DefaultGroup {
		return ""
	}
	return s.warn(ctx, r.Queue)
}
