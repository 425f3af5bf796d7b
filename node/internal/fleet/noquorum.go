package fleet

import (
	"math/rand/v2"
	"slices"

	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/code"
)

// NoQuorum returns the refusal of a publish if no full replica of a shard reaches a majority, as far as this host
// knows. It returns nil if an election can succeed.
//
// This host may only be cut off. Older Go clients leave a host after this code only for an address that the refusal
// names, so LeaderAPI has the address of another full replica.
// Calls other than publishes get NO_LEADER instead, because only that code makes older Go clients try another host.
func (m *Member) NoQuorum(shard uint64) *code.Error {
	replicas := m.FullReplicas(shard)
	mayLead := func(r partition.Replica) bool { return m.hasQuorum(shard, r.Host) }
	if len(replicas) == 0 || slices.ContainsFunc(replicas, mayLead) {
		return nil
	}
	why := "links are cut"
	if hosts := m.SilentHosts(shard, true); hosts != "" {
		why = "silent: host " + hosts
	}
	e := &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, RetryAfterMs: 200,
		Text: "this host reaches no quorum of the partition (" + why + "), and nothing was stored: repeat at " +
			"another host, or start a missing host"}
	others := slices.DeleteFunc(slices.Clone(replicas), func(r partition.Replica) bool { return r.Host == m.id })
	if len(others) > 0 {
		h, _ := m.View().Host(others[rand.IntN(len(others))].Host)
		e.LeaderAPI = address.Told(h.ClientAddr)
	}
	return e
}

// OrNoQuorum returns the error of a publish. NO_LEADER becomes the refusal of NoQuorum, if there is one.
func (m *Member) OrNoQuorum(shard uint64, err error) error {
	if e := code.Of(err); e != nil && e.Code == code.NoLeader && e.Effect == code.EffectNone {
		if lost := m.NoQuorum(shard); lost != nil {
			return lost
		}
	}
	return err
}
