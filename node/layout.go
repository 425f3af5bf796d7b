package node

import (
	"context"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// inLayout proposes a creation. A creation without a layout gets the layout of the fleet's new queues.
func (n *Node) inLayout(ctx context.Context, c catalog.CreateQueue) (catalog.Queue, error) {
	if n.cfg.Single { // A single server takes queues of one replica from the moment at which it is ready.
		if err := n.raft.AwaitReady(ctx); err != nil {
			return catalog.Queue{}, err
		}
	}
	for asked := c.Replicas; ; {
		v := n.raft.Catalog()
		if asked == 0 {
			var err error
			if v, err = n.raft.ReadCatalog(ctx); err != nil { // This host may not have seen the last hosts register.
				return catalog.Queue{}, err
			}
			c.Replicas, c.Witnesses = fleet.Layout(v, n.raft.DownHosts())
		}
		if c.Tenant != catalog.StagingTenant {
			if err := checkDurability(c.Options, c.Replicas); err != nil {
				return catalog.Queue{}, err
			}
		}
		q, err := n.raft.CreateQueue(ctx, c)
		// The single server's layout is refused if the other hosts have come since the layout was chosen.
		grown := v.Single() && !n.raft.Catalog().Single() && code.Is(err, code.InvalidArgument)
		if asked != 0 || !grown {
			return q, err
		}
	}
}

// checkDurability refuses a strict queue of one replica, which would refuse every publish.
func checkDurability(o queue.QueueOptions, replicas uint32) error {
	if replicas != 1 || o.Durability != queue.DurabilityStrict {
		return nil
	}
	return code.New(code.InvalidArgument, "options.durability: strict takes two copies of each message, and a queue of "+
		"a single server has one: leave strict out until `tierq replicate` has run")
}
