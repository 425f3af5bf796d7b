package moves

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
)

// health is what this host knows of the fleet, for the plans of one view. A plan asks about each host for each shard,
// so the answers are cached.
func (pl *Planner) health(v *catalog.View) catalog.Health {
	size := cached(func(shard uint64) uint64 { return pl.Size(v, shard) })
	reachable, takes := cached(pl.Roster.Reachable), cached(pl.Roster.MayHold)
	return catalog.Health{
		Takes: takes, Size: size, Headroom: cached(pl.Roster.Headroom),
		Fits: func(shard, hostID uint64) bool {
			h, _ := v.Host(hostID)
			return h.Role == catalog.HostWitness || !reachable(hostID) ||
				takes(hostID) && (size(shard) <= smallState || pl.Roster.LacksRoom(hostID, size(shard)) == 0)
		},
		Sound: func(shard uint64, r catalog.Replica) bool {
			return reachable(r.HostID) && !doubted(pl.Standings.Of(shard).Of(r.ID))
		},
	}
}

// cached returns a function that calls f once for each id. It is not safe for concurrent use.
func cached[T any](f func(id uint64) T) func(uint64) T {
	known := map[uint64]T{}
	return func(id uint64) T {
		answer, ok := known[id]
		if !ok {
			answer = f(id)
			known[id] = answer
		}
		return answer
	}
}

func doubted(s peer.StandingReport) bool { return s.Quarantined || s.Disputed }

func disputed(s peer.StandingReport) bool { return s.Disputed }

// onePerShard vets planned moves, and keeps each shard's first possible move, or else its first blocked move.
func (pl *Planner) onePerShard(v *catalog.View, plan []catalog.Planned) (out []catalog.Planned) {
	at := make(map[uint64]int)
	hold := sync.OnceValue(func() string { return pl.Watch.Hold(v) })
	for _, m := range plan {
		reason := ""
		switch m.Why {
		case catalog.WhySilent:
			reason = cmp.Or(pl.heard(m.FromHost), hold(), pl.unfit(v, m))
		case catalog.WhyLayout:
			reason = pl.unfit(v, m)
		default:
			p, _ := v.Placement(m.Shard)
			reason = pl.noQuorum(p)
		}
		if reason != "" {
			m.ToHost, m.Narrows, m.Reason = 0, false, reason
		}
		m = pl.Standings.Vet(m)
		if i, ok := at[m.Shard]; !ok {
			at[m.Shard], out = len(out), append(out, m)
		} else if m.Possible() && !out[i].Possible() {
			out[i] = m
		}
	}
	return out
}

// heard refuses to repair a host that is back, before the catalog knows.
func (pl *Planner) heard(hostID uint64) string {
	if silent, _ := pl.Watch.Silent(hostID); silent {
		return ""
	}
	return fmt.Sprintf("host %d is back", hostID)
}

// unfit says why a shard must not begin a move that no operator has asked for by name; "" if it may.
func (pl *Planner) unfit(v *catalog.View, m catalog.Planned) string {
	p, _ := v.Placement(m.Shard)
	_, leaderHost, _, led := pl.Roster.Leader(m.Shard)
	switch {
	case slices.ContainsFunc(pl.Standings.Of(m.Shard), disputed):
		return "the partition's replicas differ: settle the dispute first (RB-2 of the runbook)"
	case pl.noQuorum(p) != "" || !led || !pl.works(leaderHost):
		return noLeader
	}
	if refused := pl.Standings.NeedsSound(m.Shard, m.From); refused != nil {
		return refused.Text
	}
	return ""
}

// abortReason says why a move is to be given up; "" if the move may go on.
//
// A layout change is given up if a replica that must stay is lost, quarantined, disputed or long silent, because a
// shard has only one move and may need a repair. A repair continues if its old replica's host returns. Undoing it would
// be a second move, and a flapping host would cause many.
func (pl *Planner) abortReason(v *catalog.View, m catalog.Move) string {
	if m.Undo || m.Step >= catalog.MoveRemove && m.Step != catalog.MoveYield {
		return ""
	}
	p, _ := v.Placement(m.Shard)
	from, _ := p.Replica(m.From)
	to, _ := p.Replica(m.To)
	gone := func(hostID uint64) bool { return pl.silentFor(hostID, abortSilences*pl.Roster.Silence()) }
	if refused := pl.Standings.Forbids(m); refused != nil {
		return refused.Text
	}
	if q, _ := v.QueueOfShard(m.Shard); p.Reshapes(m) && !m.Widens() {
		if r, lacks := p.Wanting(m.From, q.Layout(), func(r catalog.Replica) bool {
			return !gone(r.HostID) && !doubted(pl.Standings.Of(m.Shard).Of(r.ID))
		}); lacks {
			return fmt.Sprintf("the replica on host %d must stay, and is silent, lost or in doubt", r.HostID)
		}
	}
	switch {
	case m.Step != catalog.MoveLeave && v.Unwanted(m): // A replica that has got its vote may be needed by now.
		return "the queue is to have another layout"
	case m.Step == catalog.MoveYield:
		return ""
	case to.State == catalog.ReplicaLost:
		return "its new replica is lost"
	case p.Rebuilds(m) && v.Repair(to.HostID).Due && v.Reached(catalog.LevelMessageMoves) && pl.heard(to.HostID) == "":
		return fmt.Sprintf("host %d is silent", to.HostID)
	case p.Rebuilds(m):
		return "" // The old replica is gone already.
	case v.HostState(to.HostID) != catalog.HostActive:
		return fmt.Sprintf("host %d is %v", to.HostID, v.HostState(to.HostID))
	case m.Step < catalog.MoveLeave && gone(to.HostID):
		return fmt.Sprintf("host %d is silent", to.HostID)
	case m.Step < catalog.MoveLeave && m.Shard != catalog.ShardID && to.Birth != catalog.BirthWitness &&
		pl.Roster.IsLow(to.HostID): // The partition refuses publishes for as long as it has a replica there.
		return fmt.Sprintf("the disk of host %d is nearly full", to.HostID)
	case v.Repair(from.HostID).Due && from.State != catalog.ReplicaLost &&
		slices.ContainsFunc(pl.Standings.Of(m.Shard), disputed):
		return "the partition's replicas differ"
	}
	return ""
}
