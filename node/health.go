package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
)

// canServe reports whether a balancer should send calls to the host. A partition without a leader does not count, as
// it does for /readyz: one such partition would take every host out of service.
func canServe(n *Node) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // only ask, do not wait
	if n.healthy() != nil || n.raft.AwaitReady(ctx) != nil || n.raft.Clock().Skewed() || len(n.arrival.Behind()) > 0 {
		return false
	}
	if !n.member.Works(n.id) || hasSlowLinks(n) || n.logins.BetterElsewhere() {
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

// hasSlowLinks says whether this host's links are slow while another full host is healthy. Each call would then be
// better off there.
func hasSlowLinks(n *Node) bool {
	if c := n.raft.Condition(n.id); c.State != host.Slow || c.Cause != host.CauseLinks {
		return false
	}
	return slices.ContainsFunc(n.member.View().Hosts(), func(h catalog.Host) bool {
		return h.Role == catalog.HostFull && n.raft.HostState(h.ID) == host.Healthy
	})
}

// arrived is ready for a host that has caught up once since its start.
func (n *Node) arrived() error {
	if err := n.ready(); err != nil {
		return err
	}
	if shards := n.arrival.Behind(); len(shards) > 0 {
		return fmt.Errorf("the host has not caught up since its start in %d shards, such as %v", len(shards),
			shards[:min(len(shards), namedShards)])
	}
	if replicas, done := n.arrival.Cold(); !done {
		return fmt.Errorf("the host compares its cold replicas, and %d wait for their turn to catch up", replicas)
	}
	if n.logins.BetterElsewhere() {
		return errors.New("the host has not got the keys of an OIDC issuer: the event issuer-down has the cause")
	}
	return nil
}
