package moves

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/roster"
	"github.com/tierq/tierq/host/internal/standing"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// abortSilences is for how many silences a new replica's host may be silent before the move is given up.
	abortSilences = 30
	// upgradeSilences is for how many silences a host may be silent before its version stops counting. The host may be
	// down for good, and its replicas must then be replaced.
	upgradeSilences = 10
	// smallState is the size up to which a shard's move does not count against catalog.MaxMoves.
	smallState = 4 << 20
)

// Planner decides which moves begin, and which are given up. Its fields are set once. Safe for concurrent use.
type Planner struct {
	Log       *zap.Logger
	Roster    *roster.Roster
	Standings *standing.Table
	Catalog   Catalog
	// CatalogPatience is the silence after which another host takes a host's vote in the catalog.
	CatalogPatience time.Duration
	// CommandLevel returns the level of the catalog that another host has reported.
	CommandLevel func(hostID uint64) uint32
	// HealsInPlace says whether a wrong or damaged replica is left to its own host, and needs no rebuild.
	HealsInPlace func(shard uint64, id queue.ReplicaID) bool
	// StateBytes estimates the whole state of this host's replica; 0 if there is none.
	StateBytes func(shard uint64) uint64
	// Warm returns the shards that run on some host, ascending.
	Warm func() []uint64

	window window
}

// Plan is one round of the catalog's leader. It gives up the moves that cannot end, removes the lost hosts that have no
// replica left, and begins the moves that are due. The catalog checks each command again.
func (pl *Planner) Plan(ctx context.Context) error {
	v := pl.Roster.Catalog()
	var commands []catalog.Command
	propose := func(c catalog.Command) { commands = append(commands, c) }
	for _, m := range v.Moves() {
		if why := pl.abortReason(v, m); why != "" {
			pl.Log.Info("move given up", event.Is("move-given-up"), zap.Uint64("shard", m.Shard),
				zap.Uint64("to", uint64(m.To)), zap.String("because", why))
			propose(&catalog.MoveReport{Shard: m.Shard, To: m.To, Event: catalog.MoveAborted})
		}
	}
	for _, host := range v.Hosts() {
		if v.HostState(host.ID) == catalog.HostLost && v.Left(host.ID) == 0 {
			propose(&catalog.RemoveHost{HostID: host.ID})
		}
	}
	if v.FreeMoves() > 0 {
		plan := slices.DeleteFunc(pl.planned(v), func(m catalog.Planned) bool {
			_, reseats := m.Command().(*catalog.Reseat)
			return reseats && pl.checkCommandLevel(v) != nil
		})
		begin := pl.Startable(v, plan)
		for _, m := range begin {
			propose(m.Command())
		}
		if len(begin) == 0 {
			pl.window.advance(v)
		}
	}
	return pl.proposeAll(ctx, commands)
}

// proposeAll proposes commands side by side, so that they share a write.
func (pl *Planner) proposeAll(ctx context.Context, commands []catalog.Command) error {
	errs := make([]error, len(commands))
	var all sync.WaitGroup
	for i, c := range commands {
		all.Go(func() {
			_, err := pl.Catalog.Change(ctx, c)
			// A refusal means that the catalog has changed meanwhile. The next round sees the change.
			if refused := code.Of(err); refused != nil && refused.Effect == code.EffectNone && !IsTransient(err) {
				pl.Log.Debug("the catalog did not take a plan", zap.Error(err))
				return
			}
			errs[i] = err
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// Startable returns the moves of a plan that may begin now, in their order.
func (pl *Planner) Startable(v *catalog.View, plan []catalog.Planned) (begin []catalog.Planned) {
	isLarge := func(shard uint64) bool { return shard == catalog.ShardID || pl.size(v, shard) > smallState }
	large := 0
	for _, m := range v.Moves() {
		if isLarge(m.Shard) {
			large++
		}
	}
	for _, m := range plan {
		if len(begin) == v.FreeMoves() {
			break
		}
		if !m.Possible() {
			continue
		}
		if isLarge(m.Shard) {
			if large++; large > catalog.MaxMoves {
				continue
			}
		}
		begin = append(begin, m)
	}
	return begin
}

// abortReason says why a move is to be given up; "" if the move may go on.
func (pl *Planner) abortReason(v *catalog.View, m catalog.Move) string {
	p, _ := v.Placement(m.Shard)
	to, _ := p.Replica(m.To)
	switch refused := pl.Standings.Forbids(m); {
	case refused != nil && !m.Undo && (m.Step < catalog.MoveRemove || m.Step == catalog.MoveYield):
		return refused.Text
	case m.Undo || m.Step >= catalog.MoveRemove:
		return ""
	case to.State == catalog.ReplicaLost:
		return "its new replica is lost"
	case p.Rebuilds(m):
		return "" // The old replica is gone already.
	case v.HostState(to.HostID) != catalog.HostActive:
		return fmt.Sprintf("host %d is %v", to.HostID, v.HostState(to.HostID))
	case m.Step < catalog.MoveLeave && pl.silentFor(to.HostID, abortSilences*pl.Roster.Silence()):
		return fmt.Sprintf("host %d is silent", to.HostID)
	}
	return ""
}

// silentFor says whether this host has listened for longer than d, and has not heard a host in that time.
func (pl *Planner) silentFor(hostID uint64, d time.Duration) bool {
	alive, since := pl.Roster.Alive(hostID)
	return !alive && since > d && pl.Roster.Uptime() > d
}

// Planned returns the moves that are due and not under way, the most urgent first: the catalog's own, then those of
// wrong or damaged replicas, of replicas that must leave their hosts, and of shards that lack replicas. Of
// many shards with one need, the list has those that run, and then some of the others.
func (pl *Planner) Planned() []catalog.Planned { return pl.planned(pl.Roster.Catalog()) }

func (pl *Planner) planned(v *catalog.View) []catalog.Planned {
	var out []catalog.Planned
	longSilent := func(hostID uint64) bool { return pl.silentFor(hostID, pl.CatalogPatience) }
	if step, ok := v.CatalogStep(pl.Roster.Reachable, longSilent); ok {
		out = append(out, step)
	}
	plan := pl.heals(v)
	for _, d := range pl.Standings.Damaged(v) {
		id := queue.ReplicaID(d.Replica)
		if m, ok := v.PlanRebuild(d.Shard, id, "damaged", pl.Roster.MayReceive); ok && !pl.HealsInPlace(d.Shard, id) {
			plan = append(plan, m)
		}
	}
	warm := sync.OnceValue(pl.Warm)
	leaving := append(pl.window.of(v, catalog.NeedLost, warm), pl.window.of(v, catalog.NeedDraining, warm)...)
	lacking := v.ReplicationOf(pl.window.of(v, catalog.NeedLacking, warm), pl.Roster.MayHold)
	return append(out, pl.onePerShard(slices.Concat(plan, pl.evacuation(v, leaving), lacking))...)
}

// onePerShard vets planned moves, and keeps each shard's first possible move, or else its first blocked move.
func (pl *Planner) onePerShard(plan []catalog.Planned) (out []catalog.Planned) {
	at := make(map[uint64]int)
	for _, m := range plan {
		m = pl.Standings.Vet(m)
		if i, ok := at[m.Shard]; !ok {
			at[m.Shard], out = len(out), append(out, m)
		} else if m.Possible() && !out[i].Possible() {
			out[i] = m
		}
	}
	return out
}

// heals plans the rebuilds of the quarantined replicas that cannot be healed in place.
func (pl *Planner) heals(v *catalog.View) (plan []catalog.Planned) {
	table := pl.Standings.All()
	for _, shard := range slices.Sorted(maps.Keys(table)) {
		for _, s := range table[shard] {
			id := queue.ReplicaID(s.Replica)
			m, ok := v.PlanRebuild(shard, id, "quarantined", pl.Roster.MayReceive)
			if ok && s.Heal && !pl.HealsInPlace(shard, id) {
				plan = append(plan, m)
			}
		}
	}
	return plan
}

// DueHeals returns the rebuilds of quarantined replicas that could begin now.
func (pl *Planner) DueHeals(v *catalog.View) []catalog.Planned {
	return slices.DeleteFunc(pl.heals(v), func(m catalog.Planned) bool { return !pl.Standings.Vet(m).Possible() })
}

// evacuation is the catalog's plan for the replicas that must leave their hosts, but sends no full replica to a host
// that lacks the room for its state.
func (pl *Planner) evacuation(v *catalog.View, shards []uint64) []catalog.Planned {
	plan := v.EvacuationOf(shards, pl.Roster.MayReceive)
	without := make(map[string][]catalog.Planned) // other plans, by the hosts that they leave out
	for i, m := range plan {
		if m.ToHost == 0 || m.Rebuild || !pl.Roster.IsFull(m.Shard, uint64(m.From)) {
			continue
		}
		small := pl.tooSmall(v, m.Shard)
		if !slices.Contains(small, m.ToHost) {
			continue
		}
		key := fmt.Sprint(small)
		if without[key] == nil {
			fits := func(id uint64) bool { return pl.Roster.MayReceive(id) && !slices.Contains(small, id) }
			without[key] = v.EvacuationOf(shards, fits)
		}
		// All plans of one view name the same replicas in the same order.
		if plan[i] = without[key][i]; plan[i].ToHost == 0 {
			plan[i].Reason = fmt.Sprintf("host %d has no room for twice the partition's size: add space, or a host",
				m.ToHost)
		}
	}
	return plan
}

// tooSmall returns the hosts that lack the room for a shard's whole state.
func (pl *Planner) tooSmall(v *catalog.View, shard uint64) (hostIDs []uint64) {
	size := pl.size(v, shard)
	for _, host := range v.Hosts() {
		if pl.Roster.LacksRoom(host.ID, size) > 0 {
			hostIDs = append(hostIDs, host.ID)
		}
	}
	return hostIDs
}

// size estimates a shard's whole state.
func (pl *Planner) size(v *catalog.View, shard uint64) uint64 {
	size := pl.StateBytes(shard)
	p, _ := v.Placement(shard)
	for _, r := range p.Replicas {
		if report, ok := pl.Roster.Reported(r.HostID, shard); ok && !r.State.Gone() && pl.Roster.Up(r.HostID) {
			size = max(size, report.StoredBytes)
		}
	}
	return size
}
