package fleetview

import (
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/health"
)

// Judge takes up the present reports, and returns the former verdict and the new one. One goroutine calls it, many
// times in each silence.
func (r *Roster) Judge() (was, now *health.Verdict) {
	v, hosts := r.Catalog(), append(r.Others(), r.Self())
	fleet := make([]health.Signals, 0, len(hosts))
	for _, id := range hosts {
		s := r.o.Peers.Signals(id)
		h, _ := v.Host(id)
		s.Host, s.Witness = id, h.Role == catalog.HostWitness
		s.Heard, _ = r.Alive(id)
		s.Answers = id == r.Self() || r.o.Peers.Answers(id)
		fleet = append(fleet, s)
	}
	now = r.judge.Update(r.Uptime(), fleet)
	return r.verdict.Swap(now), now
}

// Verdict returns the last judgement of the fleet.
func (r *Roster) Verdict() *health.Verdict { return r.verdict.Load() }

// Condition returns the last judgement of a host, with this host's present contact.
func (r *Roster) Condition(hostID uint64) health.Condition {
	v, self := r.Verdict(), r.Self()
	c := v.Of(hostID)
	var since time.Duration
	if c.Heard, since = r.Alive(hostID); c.Heard && c.State == health.Gone {
		c.State = health.Healthy
	}
	c.Silent = c.Silent && !c.Heard
	age := r.Uptime()
	c.Awaited = !c.Heard && since >= age && age <= 2*r.o.Silence
	c.Answers = hostID == self || r.o.Peers.Answers(hostID)
	c.Linked = !v.RaftCut(self, hostID)
	return c
}

// Reachable is that of the host's Condition.
func (r *Roster) Reachable(hostID uint64) bool { return r.Condition(hostID).Reachable() }

// Up is that of the host's Condition.
func (r *Roster) Up(hostID uint64) bool { return r.Condition(hostID).Up() }

// DownHosts returns the hosts whose Condition is down, by id.
func (r *Roster) DownHosts() (ids []uint64) {
	for _, each := range r.Catalog().Hosts() {
		if r.Condition(each.ID).Down() {
			ids = append(ids, each.ID)
		}
	}
	return ids
}

// Absent returns for how long a host has done no work, as far as any host knows; 0 if the host works. A stall counts
// as silence does.
func (r *Roster) Absent(hostID uint64) time.Duration {
	switch c := r.Condition(hostID); {
	case c.Silent:
		_, since := r.Alive(hostID)
		return since
	case c.State == health.Stalled:
		return c.Delay
	}
	return 0
}

// PeerCut says whether this host's calls do not reach the peer port of another host, not even through a third host.
func (r *Roster) PeerCut(hostID uint64) bool { return r.Verdict().PeerCut(r.Self(), hostID) }

// stalled says whether this host is stalled.
func (r *Roster) stalled() bool { return r.Verdict().Of(r.Self()).State == health.Stalled }

// Follows says whether a host is not stalled, and Raft links it with the leader of a shard, as far as this host knows.
func (r *Roster) Follows(hostID, shard uint64) bool {
	v := r.Verdict()
	if v.Of(hostID).State == health.Stalled {
		return false
	}
	if len(v.Cut) == 0 {
		return true
	}
	_, leaderHost, _, ok := r.Leader(shard)
	return !ok || !v.RaftCut(hostID, leaderHost)
}

// Detour returns the host that leads a shard, if that host takes this host's calls, and this host's replica cannot
// serve: this host is stalled, or a link between the two is cut.
func (r *Roster) Detour(shard uint64) (leaderHost uint64, ok bool) {
	v, self, stalled := r.Verdict(), r.Self(), r.stalled()
	if len(v.Cut) == 0 && !stalled {
		return 0, false
	}
	_, leaderHost, _, ok = r.Leader(shard)
	return leaderHost, ok && leaderHost != self && r.o.Peers.Answers(leaderHost) &&
		(stalled || v.RaftCut(self, leaderHost) || v.PeerCut(leaderHost, self))
}
