package api

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Quotas is implemented by a Backend that holds its callers to their tenant's quotas. The backend of the peer API does
// not implement Quotas, because the host that took a call has admitted the call.
type Quotas interface {
	// AdmitGroup reserves room for a group in one partition, or in all if p is nil. The caller calls done once the
	// creation has ended.
	AdmitGroup(ctx context.Context, queue string, p Partition, name string) (done func(), err error)
	// Refund returns messages to the publish rate that Options.Admit has charged and that were not stored.
	Refund(ctx context.Context, messages int)
}

type groupsAdmittedKey struct{}

// withGroupsAdmitted marks calls whose groups the quota has counted already.
func withGroupsAdmitted(ctx context.Context) context.Context {
	return context.WithValue(ctx, groupsAdmittedKey{}, true)
}

// admitGroup admits a creation as a whole. Its parts, which run under the returned context, are not checked again.
func (s *Server) admitGroup(ctx context.Context, m *tierqv1.CreateGroupRequest) (context.Context, func(), error) {
	quotas, ok := s.backend.(Quotas)
	if !ok || ctx.Value(groupsAdmittedKey{}) != nil {
		return ctx, func() {}, nil
	}
	done, err := quotas.AdmitGroup(ctx, m.GetQueue(), m.Partition, m.GetName())
	return withGroupsAdmitted(ctx), done, err
}

// HasGroup reports whether a partition has a group, whichever host holds the partition.
func (s *Server) HasGroup(ctx context.Context, queueName string, partition uint32, name string) (bool, error) {
	g, err := groupService{s}.groupIn(ctx, queueName, partition, name)
	return g != nil, err
}

// refund takes the outcome of an admitted publish, which is either an answer or a refusal. Messages whose outcome is
// unknown stay charged.
func (s *Server) refund(ctx context.Context, sent int, answer *tierqv1.PublishResponse, refusal *tierqv1.ErrorDetail) {
	unstored := 0
	if refusal != nil && refusal.GetEffect() == tierqv1.Effect_EFFECT_NONE {
		unstored = sent
	}
	for _, r := range answer.GetResults() {
		switch code.Code(r.GetCode()) {
		case 0, code.QuorumLost, code.Internal, code.DeadlineExceeded, code.Unavailable, code.ShuttingDown:
		default:
			unstored++
		}
	}
	if quotas, ok := s.backend.(Quotas); ok && unstored > 0 {
		quotas.Refund(ctx, unstored)
	}
}
