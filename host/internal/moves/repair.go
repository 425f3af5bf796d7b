package moves

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
)

// The states of a repair, as the API names them.
const (
	RepairScheduled = "scheduled"
	RepairPaused    = "paused"
	RepairUnderWay  = "repairing"
	RepairBlocked   = "blocked"
	RepairDone      = "done"
)

// Repair says what the fleet will do about a host that is silent, or whose repair is paused.
type Repair struct {
	HostID uint64
	State  string
	// In is the time until a scheduled repair begins, or until a pause ends.
	In time.Duration
	// Replicas counts those that are left on the host.
	Replicas int
	// Reason says why some replica cannot be made anew as things stand; "" if nothing is known against any.
	Reason string
}

// Repairs returns the repairs by host. plan is the result of Planned.
func (pl *Planner) Repairs(v *catalog.View, plan []catalog.Planned) (out []Repair) {
	load, now := v.Load(), pl.NowMs()
	for _, h := range v.Hosts() {
		r, record := Repair{HostID: h.ID, Replicas: load[h.ID]}, v.Repair(h.ID)
		switch silent, since := pl.Watch.Silent(h.ID); {
		case v.HostState(h.ID) == catalog.HostLost:
			continue
		case record.PausedUntilMs > now:
			r.State, r.In = RepairPaused, time.Duration(record.PausedUntilMs-now)*time.Millisecond
		case !silent || pl.Watch.After() == 0:
			continue
		case since < pl.Roster.Silence() && !record.Due: // This host may not have had the time to hear it.
			continue
		case record.Due && r.Replicas == 0:
			r.State = RepairDone
		case record.Due:
			r.State, r.Reason = pl.progressOf(v, h.ID, plan)
		default:
			r.State, r.In = RepairScheduled, pl.Watch.Left(h.ID)
			if r.Reason = pl.Watch.Hold(v); r.Reason != "" && r.In == 0 {
				r.State = RepairBlocked
			} else if r.Reason == "" {
				for _, m := range pl.onePerShard(v, v.RepairOf(h.ID, windowShards, pl.health(v))) {
					r.Reason = cmp.Or(r.Reason, m.Reason)
				}
			}
		}
		out = append(out, r)
	}
	return out
}

// progressOf says whether the replicas of a host get away, and why some cannot.
func (pl *Planner) progressOf(v *catalog.View, hostID uint64, plan []catalog.Planned) (state, reason string) {
	moves := false
	for _, m := range v.Moves() {
		p, _ := v.Placement(m.Shard)
		if r, ok := p.OnHost(hostID); ok && !r.State.Gone() {
			blocked := pl.Blocked(v, m)
			moves, reason = moves || blocked == "", cmp.Or(reason, blocked)
		}
	}
	for _, m := range plan {
		if m.Shard == catalog.ShardID && m.Why == catalog.WhySilent || m.FromHost == hostID {
			moves, reason = moves || m.Possible(), cmp.Or(reason, m.Reason)
		}
	}
	if moves {
		return RepairUnderWay, reason
	}
	return RepairBlocked, cmp.Or(reason, "no other host can take its vote in the catalog: let a host join")
}

// markRepairs returns the commands that make repairs due, and that end the repairs of hosts which are back.
func (pl *Planner) markRepairs(v *catalog.View) (commands []catalog.Command) {
	if !v.Reached(catalog.LevelLayouts) {
		return nil
	}
	on, now := pl.Watch.After() > 0, pl.NowMs()
	hasHeard := pl.Roster.Uptime() > settleSilences*pl.Roster.Silence() // Another host's file may turn repair on.
	for _, h := range v.Hosts() {
		silent, _ := pl.Watch.Silent(h.ID)
		switch record := v.Repair(h.ID); {
		case record.Due && (!silent || !on && hasHeard):
			commands = append(commands, &catalog.SetRepair{HostID: h.ID})
		case !record.Due && on && silent && record.PausedUntilMs <= now && pl.Watch.Left(h.ID) == 0 &&
			pl.Watch.Hold(v) == "":
			commands = append(commands, &catalog.SetRepair{HostID: h.ID, Due: true, NowMs: now})
		}
	}
	return commands
}

// repairEvents has the event and the words for each state. A pause has its event where it was asked for.
var repairEvents = map[string]struct {
	event zap.Field
	words string
}{
	RepairScheduled: {
		event.Is("repair-scheduled"), "a host is silent, and its replicas will be rebuilt unless it returns",
	},
	RepairUnderWay: {event.Is("repair-begun"), "the replicas of a silent host are being rebuilt"},
	RepairBlocked:  {event.Is("repair-blocked"), "the replicas of a silent host cannot be rebuilt"},
	RepairDone:     {event.Is("repair-done"), "a silent host has no replica left"},
	"":             {event.Is("repair-ended"), "a host is no longer repaired"},
}

// tellRepairs writes an event for each repair whose state has changed.
func (pl *Planner) tellRepairs(repairs []Repair) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	states := map[uint64]string{}
	for _, r := range repairs {
		states[r.HostID] = r.State
	}
	for _, hostID := range slices.Sorted(maps.Keys(pl.told)) {
		if states[hostID] == "" && pl.told[hostID] != RepairPaused {
			repairs = append(repairs, Repair{HostID: hostID})
		}
	}
	for _, r := range repairs {
		if e, ok := repairEvents[r.State]; ok && pl.told[r.HostID] != r.State {
			fields := []zap.Field{e.event, zap.Uint64("of", r.HostID)}
			if r.Replicas > 0 {
				fields = append(fields, zap.Int("replicas", r.Replicas))
			}
			if r.State == RepairScheduled {
				fields = append(fields, zap.Duration("in", r.In.Round(time.Second)))
			}
			if r.Reason != "" {
				fields = append(fields, zap.String("because", r.Reason))
			}
			pl.Log.Info(e.words, fields...)
		}
	}
	pl.told = states
}
