package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs"
)

// setLabels is an api.SetLabelsFunc.
func (n *Node) setLabels(ctx context.Context, name string, version uint64, labels api.Labels) (api.QueueInfo, error) {
	q, err := n.member.Queue(ctx, name)
	if err == nil && api.RightsOf(ctx).Grants != "" {
		labels, err = n.permitLabels(ctx, q.ID, version, labels)
	}
	if err != nil {
		return api.QueueInfo{}, err
	}
	if err := n.member.SetLabels(ctx, q.ID, version, labels); err != nil {
		return api.QueueInfo{}, err
	}
	return n.member.QueueInfo(q), nil
}

// permitLabels keeps nothing of the present labels for a change that is meant for a later version.
func (n *Node) permitLabels(ctx context.Context, queueID, version uint64, next api.Labels) (api.Labels, error) {
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	q, _ := v.QueueByID(queueID)
	if version > q.LabelsVersion {
		q.Labels = nil
	}
	return sqs.PermitLabels(ctx, q.Labels, next)
}
