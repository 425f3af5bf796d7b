package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
)

// setLabels is an api.SetLabelsFunc.
func (n *Node) setLabels(ctx context.Context, name string, version uint64, labels api.Labels) (api.QueueInfo, error) {
	q, err := n.member.Queue(ctx, name)
	if err != nil {
		return api.QueueInfo{}, err
	}
	if err := n.member.SetLabels(ctx, q.ID, version, labels); err != nil {
		return api.QueueInfo{}, err
	}
	return n.member.QueueInfo(q), nil
}
