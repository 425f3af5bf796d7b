package node

import (
	"context"
	"slices"

	"github.com/tierq/tierq/host/catalog"
)

// canServe reports whether a balancer should send calls to the host. A partition without a leader does not count, as
// it does for /readyz: one such partition would take every host out of service.
func canServe(n *Node) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // only ask, do not wait
	if n.healthy() != nil || n.raft.AwaitReady(ctx) != nil || n.raft.Clock().Skewed() {
		return false
	}
	select {
	case <-n.raft.Refused():
		return false
	default:
	}
	if own := n.member.Placement(catalog.ShardID); own.Alone() && own.Replicas[0].HostID == n.id {
		return true
	}
	// Any other host that hears nobody is in no quorum.
	heard := func(h catalog.Host) bool { return h.ID != n.id && n.member.Alive(h.ID) }
	return slices.ContainsFunc(n.member.View().Hosts(), heard)
}
