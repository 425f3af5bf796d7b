package host

import (
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
)

// A host with one cut port still takes calls. This file keeps its shards in service (host/DESIGN.md#links).

// Detour returns the host that leads a shard, if that host takes this host's calls although a link between the two is
// cut. This host's replica cannot serve then, and its calls should go to the leader.
func (h *RaftHost) Detour(shard uint64) (leaderHost uint64, ok bool) {
	cut, self := h.links.all(), h.cfg.HostID
	if len(cut) == 0 {
		return 0, false
	}
	_, leaderHost, _, ok = h.Leader(shard)
	return leaderHost, ok && h.peers.Answers(leaderHost) &&
		(h.links.raftCut(self, leaderHost) || slices.Contains(cut, Link{leaderHost, self, PeerPort}))
}

// Follows says whether Raft links a host with the leader of a shard, as far as this host knows.
func (h *RaftHost) Follows(hostID, shard uint64) bool {
	if len(h.links.all()) == 0 {
		return true
	}
	_, leaderHost, _, ok := h.Leader(shard)
	return !ok || !h.links.raftCut(hostID, leaderHost)
}

// relieveLeaders takes the lead from hosts whose peer port this host cannot reach. Such a leader gets no forwarded
// call and no report of a copy. It cannot hand over by itself, because it does not hear who could lead.
func (h *RaftHost) relieveLeaders() {
	cut := h.links.all()
	if len(cut) == 0 {
		return
	}
	h.replicas.Range(func(_, v any) bool {
		run := v.(*running)
		leader, _ := h.ownLeader(run.shard)
		leaderHost, _ := h.hostOf(run.shard, leader)
		if slices.Contains(cut, Link{h.cfg.HostID, leaderHost, PeerPort}) && h.mayRelieve(run, leaderHost) {
			if err := h.requestTransfer(run.shard, run.id); err != nil {
				h.log.Debug("the lead is not asked for", zap.Uint64("shard", run.shard), zap.Error(err))
			}
		}
		return true
	})
}

// mayRelieve says whether this host's replica could lead at once. The leader takes no proposal during the attempt.
func (h *RaftHost) mayRelieve(run *running, leaderHost uint64) bool {
	p, _ := h.placement(run.shard)
	r, _ := p.Replica(run.id)
	report, ok := h.peers.Reported(leaderHost, run.shard)
	return ok && r.Birth != catalog.BirthWitness && r.Votes() && h.Stays(run.shard, run.id) &&
		!h.withholds(run.shard, run.id) && h.durable(run.shard)+moveLag >= report.LastIndex
}
