package host

import (
	"slices"

	"github.com/tierq/tierq/host/internal/health"
)

// The methods of RaftHost that tell the health of the fleet's hosts and links (internal/health/DESIGN.md).

// Condition is the judgement of one host: its state, the cause of that state, and this host's contact with it.
type Condition = health.Condition

// HostState is what the fleet holds of a host.
type HostState = health.State

// The states of a host.
const (
	Healthy = health.Healthy // it keeps up with the other hosts
	Slow    = health.Slow    // its disk or most of its links are much slower than those of the other hosts
	Stalled = health.Stalled // it answers, but its disk or its Raft engine stands still
	CutOff  = health.CutOff  // it runs, but its links with at least half of the fleet are cut
	Gone    = health.Gone    // no host hears it
)

// The values of Condition.Cause.
const (
	CauseDisk   = health.Disk
	CauseEngine = health.Engine
	CauseLinks  = health.Links
)

// Condition returns the judgement of a host, which may be this one.
func (h *RaftHost) Condition(hostID uint64) Condition { return h.roster.Condition(hostID) }

// HostState is the State of the last judgement of a host. It costs less than Condition.
func (h *RaftHost) HostState(hostID uint64) HostState { return h.roster.Verdict().Of(hostID).State }

// SlowLinks returns the fleet's Raft links whose round trip is too long for a commit, or that lose packets. From is the
// lower id.
func (h *RaftHost) SlowLinks() []Link { return exported(h.roster.Verdict().Slow) }

// SlowLink says whether SlowLinks has the link between two hosts.
func (h *RaftHost) SlowLink(a, b uint64) bool { return h.roster.Verdict().RaftSlow(a, b) }

// Relay returns the third host that carries the calls of one host to the peer port of another; 0 if there is none.
func (h *RaftHost) Relay(from, to uint64) uint64 { return h.roster.Verdict().Relay(from, to) }

// Linked says whether no cut keeps two hosts from each other's port. A relay replaces a cut peer link.
func (h *RaftHost) Linked(a, b uint64, port Port) bool {
	v := h.roster.Verdict()
	if port == RaftPort {
		return !v.RaftCut(a, b)
	}
	return !v.PeerCut(a, b) && !v.PeerCut(b, a)
}

// PortCut says whether CutLinks has a link between two hosts to a port, in either direction.
func (h *RaftHost) PortCut(a, b uint64, port Port) bool {
	return h.roster.Verdict().PortCut(a, b, string(port))
}

// PeerCut says whether this host's calls do not reach the peer port of another host, not even by a relay.
func (h *RaftHost) PeerCut(hostID uint64) bool { return h.roster.PeerCut(hostID) }

// OwnLeader returns the host of the leader that this host's replica of a shard follows. Unlike Leader, it does not go
// by reports.
func (h *RaftHost) OwnLeader(shard uint64) (hostID uint64, ok bool) {
	if leader, _ := h.engine.OwnLeader(shard); leader != 0 {
		return h.roster.HostOf(shard, leader)
	}
	return 0, false
}

// SetStarved has the reports say whether the homes of this host's replica of a shard get no lease.
func (h *RaftHost) SetStarved(shard uint64, starved bool) {
	if run, err := h.engine.FullReplica(shard); err == nil {
		run.SetStarved(starved)
	}
}

func exported(links []health.Link) (out []Link) {
	out = slices.Grow(out, len(links))
	for _, l := range links {
		out = append(out, Link{From: l.From, To: l.To, Port: Port(l.Port)})
	}
	return out
}
