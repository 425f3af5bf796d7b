package fleet

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Rebalance implements api.Hosts.
func (hs *Hosts) Rebalance(ctx context.Context, dryRun bool) (api.Rebalanced, error) {
	v, err := hs.raft.ReadCatalog(ctx)
	if err != nil {
		return api.Rebalanced{}, err
	}
	plan := hs.raft.Rebalancing(v)
	out := api.Rebalanced{Notes: hs.diskNotes(v, plan)}
	blocked := ""
	for _, m := range v.Moves() {
		if reason := hs.raft.MoveBlocked(v, m); reason == "" {
			out.UnderWay++
		} else {
			blocked = reason
		}
	}
	if blocked != "" {
		out.Notes = append(out.Notes, fmt.Sprintf("%d moves are blocked, such as one because %s",
			len(v.Moves())-out.UnderWay, blocked))
	}
	for _, planned := range plan {
		out.Moves = append(out.Moves, plannedMove(v, planned))
	}
	for _, planned := range hs.raft.Startable(v, plan) {
		if dryRun {
			break
		}
		if _, err := hs.Change(ctx, planned.Command()); err != nil {
			if code.Is(err, code.LimitReached, code.MutationFenced) {
				continue // the fleet has begun others meanwhile
			}
			return out, err
		}
		out.Started++
		out.UnderWay++
	}
	for _, m := range hs.leaderPlan(v) {
		p, _ := v.Placement(m.shard)
		out.Leaders = append(out.Leaders, api.LeaderMove{
			Shard: m.shard, Tenant: TenantName(v, m.shard), Queue: QueueName(v, m.shard), Partition: p.Partition,
			From: m.from, To: m.to,
		})
	}
	return out, nil
}

// diskNotes says what a plan does about each host that is short of space.
func (hs *Hosts) diskNotes(v *catalog.View, plan []catalog.Planned) (notes []string) {
	load, leaving := v.Load(), map[uint64]bool{}
	for _, m := range v.Moves() {
		from, _ := v.HostOf(m.Shard, m.From)
		leaving[from.ID] = true
	}
	for _, h := range v.Hosts() {
		state, _ := hs.diskOf(h)
		if state == "" {
			continue
		}
		note := fmt.Sprintf("host %d gets no replicas, because its disk is filling up", h.ID)
		if state == tierqv1.DiskLow {
			note = fmt.Sprintf("host %d gets no replicas, because its disk is nearly full", h.ID)
		}
		relieved := leaving[h.ID] ||
			slices.ContainsFunc(plan, func(m catalog.Planned) bool { return m.FromHost == h.ID })
		if !relieved && load[h.ID] > 0 {
			note += "; no further move would free space on it: add space or a host"
		}
		notes = append(notes, note)
	}
	return notes
}

// diskOf returns the state of a host's disk as the API names it, and the bytes that the host must free.
func (hs *Hosts) diskOf(h catalog.Host) (state string, excess uint64) {
	headroom, low := hs.raft.Headroom(h.ID)
	if headroom < 0 && headroom != math.MinInt64 {
		excess = uint64(-headroom)
	}
	switch {
	case h.Role != catalog.HostFull:
		return "", 0
	case low:
		return tierqv1.DiskLow, excess
	case headroom < 0:
		return tierqv1.DiskFilling, excess
	}
	return "", 0
}
