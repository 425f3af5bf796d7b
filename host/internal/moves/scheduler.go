package moves

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
)

const (
	// smallState is the size up to which a shard's move does not count against catalog.MaxMoves.
	smallState = 4 << 20
	// fleetMoves bounds the moves that advance in a fleet of any size, because each step is a write of the catalog,
	// which every host must take up.
	fleetMoves = 256
)

// scheduler decides which moves may run side by side. Its bounds hold for each host, as the target of moves and as
// their source, so a larger fleet runs more moves. A move that cannot advance counts for nothing.
type scheduler struct {
	// perHost bounds a host's moves of any size. Large moves have the bound catalog.MaxMoves too.
	perHost int
	// free is how many more moves may begin in the fleet.
	free       int
	all, large map[party]int
	// coming has the bytes of the large states that are on their way to a host.
	coming map[uint64]uint64
}

// party is a host in one role of a move.
type party struct {
	hostID uint64
	source bool
}

// transfer is what a move costs.
type transfer struct {
	parties []party
	large   bool
	toHost  uint64
	// bytes is the room that a large state takes on toHost.
	bytes uint64
}

func (s *scheduler) admits(t transfer) bool {
	return s.free > 0 && !slices.ContainsFunc(t.parties, func(p party) bool {
		return s.all[p] >= s.perHost || t.large && s.large[p] >= catalog.MaxMoves
	})
}

func (s *scheduler) add(t transfer) {
	for _, p := range t.parties {
		if s.all[p]++; t.large {
			s.large[p]++
		}
	}
	s.coming[t.toHost] += t.bytes
}

// transferOf describes a move of a shard's replica to a host, which is 0 if no replica comes. Each full replica that is
// up may be a source. The catalog's own move has no parties, so that it never waits for the moves of queues.
func (pl *Planner) transferOf(v *catalog.View, shard, toHost uint64) transfer {
	t := transfer{toHost: toHost}
	if shard == catalog.ShardID {
		return t
	}
	if h, _ := v.Host(toHost); h.Role == catalog.HostFull {
		if size := pl.Size(v, shard); size > smallState {
			t.large, t.bytes = true, size
		}
	}
	if toHost != 0 {
		t.parties = append(t.parties, party{hostID: toHost})
	}
	p, _ := v.Placement(shard)
	for _, r := range p.Replicas {
		if r.HostID != toHost && r.Birth != catalog.BirthWitness && r.Votes() && pl.works(r.HostID) {
			t.parties = append(t.parties, party{hostID: r.HostID, source: true})
		}
	}
	return t
}

// scheduler returns a scheduler that has counted the moves under way.
func (pl *Planner) scheduler(v *catalog.View) *scheduler {
	s := &scheduler{
		perHost: v.MovesPerHost(), free: fleetMoves,
		all: map[party]int{}, large: map[party]int{}, coming: map[uint64]uint64{},
	}
	for _, m := range v.Moves() {
		if pl.Blocked(v, m) != "" {
			continue
		}
		t := pl.transferOf(v, m.Shard, targetOf(v, m))
		switch {
		case m.Undo || m.Step == catalog.MoveLeave || m.Step == catalog.MoveRemove:
			t.bytes = 0
		case t.large && pl.Roster.LacksRoom(t.toHost, t.bytes) > 0:
			// The move may be waiting for room, which must not keep its sources from other moves.
			t.parties = t.parties[:1]
		}
		s.add(t)
		s.free--
	}
	s.free = min(s.free, v.FreeMoves())
	return s
}

// targetOf returns the host of a move's new replica; 0 if no replica comes.
func targetOf(v *catalog.View, m catalog.Move) uint64 {
	p, _ := v.Placement(m.Shard)
	switch r, _ := p.Replica(m.To); {
	case m.Narrows():
		return 0
	case p.Rebuilds(m):
		r, _ = p.Replica(m.From)
		return r.HostID
	default:
		return r.HostID
	}
}

// Startable returns the moves of a plan that may begin now, in their order. A host gets a further large state only if
// it has the room for all that are on their way to it.
func (pl *Planner) Startable(v *catalog.View, plan []catalog.Planned) (begin []catalog.Planned) {
	if !slices.ContainsFunc(plan, catalog.Planned.Possible) {
		return nil
	}
	s := pl.scheduler(v)
	for _, m := range plan {
		if !m.Possible() || s.free <= 0 {
			continue
		}
		t := pl.transferOf(v, m.Shard, m.ToHost)
		before := s.coming[m.ToHost]
		if s.admits(t) && (!t.large || before == 0 || pl.Roster.LacksRoom(m.ToHost, before+t.bytes) == 0) {
			s.add(t)
			s.free--
			begin = append(begin, m)
		}
	}
	return begin
}

// Blocked says why a move under way cannot advance; "" if nothing is known against it. Such a move goes on by itself
// when the cause has ended.
func (pl *Planner) Blocked(v *catalog.View, m catalog.Move) string {
	p, _ := v.Placement(m.Shard)
	if reason := pl.noQuorum(p); reason != "" {
		return reason
	}
	needsTarget := !m.Undo && (m.Step <= catalog.MoveCatchUp || m.Step == catalog.MoveWipe)
	if to := targetOf(v, m); needsTarget && to != 0 && !pl.works(to) {
		return fmt.Sprintf("host %d, which is to get the replica, is not heard of: start it, or declare it lost", to)
	}
	return ""
}

// noQuorum says why a shard cannot change its members; "" if it can, or will once an election has ended. Full replicas
// in a majority always elect a leader. With a witness they cannot, if that has entries which the full replica lacks.
func (pl *Planner) noQuorum(p catalog.Placement) string {
	if !pl.mayGather(p, true) {
		return "the partition has no quorum: start its silent hosts (RB-4 of the runbook)"
	}
	if pl.mayGather(p, false) {
		return ""
	}
	if _, leaderHost, _, led := pl.Roster.Leader(p.Shard); !led || !pl.works(leaderHost) {
		return noLeader
	}
	return ""
}

// mayGather says whether some full replica of a shard reaches a majority of the voters, with or without the witness.
func (pl *Planner) mayGather(p catalog.Placement, witness bool) bool {
	verdict := pl.Roster.Verdict()
	return slices.ContainsFunc(p.Replicas, func(leader catalog.Replica) bool {
		return fleetview.IsFullVoter(leader) && pl.works(leader.HostID) && p.Majority(func(r catalog.Replica) bool {
			return (witness || r.Birth != catalog.BirthWitness) && pl.works(r.HostID) &&
				!verdict.RaftCut(leader.HostID, r.HostID)
		})
	})
}

const noLeader = "the partition has no leader: start its silent hosts (RB-4 of the runbook)"

// works says whether a host does its work. Its Raft link with this host does not matter to the moves of queues.
func (pl *Planner) works(hostID uint64) bool {
	c := pl.Roster.Condition(hostID)
	return c.Works() || c.Awaited
}
