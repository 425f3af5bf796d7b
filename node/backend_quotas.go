package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

// withQuotas is the backend of the API listener. It must be the outermost wrapper, or the server misses api.Quotas.
type withQuotas struct {
	api.Backend
	node *Node
}

var _ api.Quotas = withQuotas{}

func (b withQuotas) Receive(ctx context.Context, r api.Receive) ([]api.Delivery, queue.Epoch, error) {
	if err := b.node.admitReceive(ctx, &r); err != nil {
		return nil, 0, err
	}
	return b.Backend.Receive(ctx, r)
}

// reservedKey marks the context of creations for which this package holds a reservation.
type reservedKey struct{}

func (b withQuotas) AdmitGroup(ctx context.Context, queueName string, p api.Partition, name string) (func(), error) {
	if ctx.Value(reservedKey{}) != nil {
		return func() {}, nil
	}
	q, err := b.node.queueByName(ctx, queueName)
	if err != nil {
		return nil, err
	}
	return b.node.admitGroup(ctx, q, p, name)
}

func (b withQuotas) GrowQueue(ctx context.Context, name string, partitions uint32) (api.QueueInfo, error) {
	done, err := b.node.admitGrowth(ctx, name, partitions)
	if err != nil {
		return api.QueueInfo{}, err
	}
	defer done()
	return b.Backend.GrowQueue(ctx, name, partitions)
}

func (b withQuotas) Refund(ctx context.Context, messages int) {
	if t, _ := b.node.view().Tenant(callingTenant(ctx)); t.PublishRate != 0 {
		b.node.access.limiter(t.Name, t.PublishRate).refund(messages)
	}
}
