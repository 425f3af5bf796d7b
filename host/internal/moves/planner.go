package moves

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// abortSilences is for how many silences a new replica's host may be silent before the move is given up.
	abortSilences = 30
	// upgradeSilences is for how many silences a host may be silent before its version stops counting. The host may be
	// down for good, and its replicas must then be replaced.
	upgradeSilences = 10
)

// Planner decides which moves begin, and which are given up. Its fields are set once. Safe for concurrent use.
type Planner struct {
	Log       *zap.Logger
	Roster    *fleetview.Roster
	Standings *quarantine.Table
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
	Warm  func() []uint64
	Watch *Watch
	// NowMs returns the Unix time.
	NowMs func() uint64

	window window

	mu   sync.Mutex
	told map[uint64]string // the states of the repairs, by host, as the events have them
}

// Plan is one round of the catalog's leader. It gives up the moves that cannot end, removes the lost hosts that have no
// replica left, and begins the moves that are due. The catalog checks each command again.
func (pl *Planner) Plan(ctx context.Context) error {
	v := pl.Roster.Catalog()
	commands := pl.markRepairs(v)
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
		pl.tellRepairs(pl.Repairs(v, plan))
		begin := pl.Startable(v, plan)
		for _, m := range begin {
			propose(m.Command())
		}
		pl.window.advance(v, begin)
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

// silentFor says whether this host has listened for longer than d, and a host has done no work in that time.
func (pl *Planner) silentFor(hostID uint64, d time.Duration) bool {
	return pl.Roster.Absent(hostID) > d && pl.Roster.Uptime() > d
}

// Planned returns the moves that are due and not under way, the most urgent first: the catalog's own, then those of
// wrong or damaged replicas, of replicas that must leave their hosts, and of shards that lack their layout. Of
// many shards with one need, the list has those that run, and then some of the others.
//
// Lost and silent replicas come before drains, beginning with the shards that have the fewest copies. Shards with two
// voters get their third voter first. The catalog's own shard adds new voters before it removes old voters. It gives no
// failure domain a majority, and never stays at four voters.
func (pl *Planner) Planned() []catalog.Planned { return pl.planned(pl.Roster.Catalog()) }

func (pl *Planner) planned(v *catalog.View) []catalog.Planned {
	var out []catalog.Planned
	longSilent := func(hostID uint64) bool {
		return pl.silentFor(hostID, pl.CatalogPatience) ||
			v.Repair(hostID).Due && pl.heard(hostID) == "" && pl.Watch.Hold(v) == ""
	}
	if step, ok := v.CatalogStep(pl.Roster.Reachable, longSilent); ok {
		out = append(out, pl.Standings.Vet(step))
	}
	plan := pl.heals(v)
	for _, d := range pl.Standings.Damaged(v) {
		id := queue.ReplicaID(d.Replica)
		if m, ok := v.PlanRebuild(d.Shard, id, "damaged", pl.Roster.MayReceive); ok && !pl.HealsInPlace(d.Shard, id) {
			plan = append(plan, m)
		}
	}
	warm := sync.OnceValue(pl.Warm)
	var leaving []uint64
	for need := range catalog.NeedLayout {
		leaving = append(leaving, pl.window.of(v, need, warm)...)
	}
	health := pl.health(v)
	reshaping := v.ReshapingOf(pl.window.of(v, catalog.NeedLayout, warm), health)
	return append(out, pl.onePerShard(v, slices.Concat(plan, v.EvacuationOf(leaving, health), reshaping))...)
}

// Rebalancing returns the moves that `tierq rebalance` would make, as far as no standing forbids them.
func (pl *Planner) Rebalancing(v *catalog.View) []catalog.Planned {
	return slices.DeleteFunc(v.RebalanceBy(pl.health(v)), func(m catalog.Planned) bool {
		p, _ := v.Placement(m.Shard)
		return pl.noQuorum(p) != "" || !pl.Standings.Vet(m).Possible()
	})
}

// MayRelieve says whether Rebalancing could take replicas off a host that is filling up.
func (pl *Planner) MayRelieve(v *catalog.View, hostID uint64) bool {
	return v.MayRelieve(hostID, pl.health(v))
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

// Size estimates a shard's whole state.
func (pl *Planner) Size(v *catalog.View, shard uint64) uint64 {
	size := pl.StateBytes(shard)
	p, _ := v.Placement(shard)
	for _, r := range p.Replicas {
		if report, ok := pl.Roster.Reported(r.HostID, shard); ok && !r.State.Gone() && pl.Roster.Up(r.HostID) {
			size = max(size, report.StoredBytes)
		}
	}
	return size
}
