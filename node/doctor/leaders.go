package doctor

import (
	"fmt"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// leads says whether a partition's leader is alive, reaches a majority, and serves. A replica goes on naming its last
// leader until it hears of another one.
func (e *Examination) leads(p *tierqv1.Partition) bool {
	alive, known := e.alive[p.LeaderHost]
	if p.LeaderHost == 0 || known && !alive || p.QuorumState == stateElecting {
		return false
	}
	return !known || len(p.Replicas) == 0 || e.cuts.around(p, e.alive, p.LeaderHost, 0).quorum()
}

// Elects says whether a partition of a queue has no leader, although enough of its hosts run to elect one.
func (e *Examination) Elects(q *tierqv1.Queue) bool {
	return slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool {
		return !e.leads(p) && e.cuts.HasQuorum(p, e.alive)
	})
}

// CatalogElects says whether the catalog has no leader, although most hosts run.
func CatalogElects(st *tierqv1.FleetStatusResponse) bool {
	var e Examination
	e.takeHosts(st.Hosts)
	return !e.CatalogLed(st) && 2*len(e.silent) < len(st.Hosts)
}

// leader checks that a partition has a leader that serves.
func (e *Examination) leader(s subject, p *tierqv1.Partition) {
	switch s = s.because(e.standstill(p)); {
	case !e.leads(p):
		if f := e.find(noLeader, s); f != nil {
			f.Detail = "no leader" + e.whyNoLeader(p)
		}
	case p.QuorumState == stateQuarantined: // The finding about its quorum says why it stands still.
	default:
		if f := e.unless(!p.Stale, leaderUnconfirmed, s); f != nil {
			f.say("no quorum has confirmed host %d as the leader in time, so the counts may be out of date: try again",
				p.LeaderHost)
		}
	}
}

func (e *Examination) whyNoLeader(p *tierqv1.Partition) string {
	var silent, silentFull []uint64
	for _, r := range p.Replicas {
		if !e.alive[r.Host] && r.Role != "non-voting" {
			if silent = append(silent, r.Host); isFull(r) {
				silentFull = append(silentFull, r.Host)
			}
		}
	}
	switch running := e.cuts.around(p, e.alive, 0, 0); {
	case running.left <= running.voters/2:
		return ": bring back a majority of its hosts" + e.idleNote(silent)
	case running.full == 0:
		return ": bring back a full host" + e.idleNote(silentFull)
	case !e.cuts.HasQuorum(p, e.alive):
		return ", because Raft does not link a majority of its hosts: see the rows of the check `ports`"
	case len(silentFull) > 0:
		return fmt.Sprintf("%s, the running replicas lack entries or are not verified yet: bring back %s",
			majorityRuns, HostNames(silentFull))
	case len(e.cuts) > 0:
		return majorityRuns + ", see the rows of the check `ports`"
	}
	return majorityRuns + ", see `tierq events` and `tierq shard watch`"
}

const majorityRuns = ", although a majority of its hosts runs. An election takes seconds; if this lasts"

func silentNote(ids []uint64) string {
	if len(ids) == 0 {
		return ""
	}
	return " (silent: " + HostNames(ids) + ")"
}

// catalogLeader checks that the catalog has a leader that is alive and has a vote. The status does not say which hosts
// are the catalog's, so the advice goes by all hosts.
func (e *Examination) catalogLeader(s subject, st *tierqv1.FleetStatusResponse) {
	f := e.unless(e.CatalogLed(st), noCatalogLeader, s.because(e.catalogStandstill(st.Hosts)))
	if f == nil {
		return
	}
	e.catalogStall = f.names.cause
	silent := e.silent
	switch f.Detail = "the catalog has no leader"; {
	case len(st.Hosts) == 0:
		f.Detail = "the fleet has not formed yet: start all of its full hosts; each host's log says whom it waits for"
	case len(st.UnjoinedHosts) > 0 && len(silent) > 0:
		f.Detail += fmt.Sprintf(": bring back %s. A host that has not joined yet (%s) has no vote, even if it runs",
			HostNames(silent), HostNames(st.UnjoinedHosts))
	case 2*len(silent) >= len(st.Hosts):
		f.Detail += ": bring back a majority of its hosts" + e.idleNote(silent)
	case len(e.cuts) > 0:
		f.Detail += ": see the rows of the check `ports`"
	case len(silent) > 0:
		f.Detail += ", although most hosts run. An election takes seconds; if this lasts, bring back " + HostNames(silent)
	default:
		f.Detail += ", although all hosts run. An election takes seconds; if this lasts, see `tierq events`"
	}
}

// CatalogLed says whether the host that a status names as the catalog's leader is alive, and not cut off.
func (e *Examination) CatalogLed(st *tierqv1.FleetStatusResponse) bool {
	silent := func(h *tierqv1.Host) bool { return h.Id == st.CatalogLeaderHost && !h.Works() }
	return st.CatalogLeaderHost != 0 && !slices.ContainsFunc(st.Hosts, silent) && !e.isolated(st.CatalogLeaderHost)
}
