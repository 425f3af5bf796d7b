package fleet

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Hosts implements api.Hosts.
type Hosts struct {
	*Leaders
	Events *event.Ring
}

// ListHosts implements api.Hosts.
func (hs *Hosts) ListHosts(ctx context.Context) (api.HostList, error) {
	return hs.HostsIn(hs.FreshView(ctx)), nil
}

// HostsIn lists the hosts and moves of v. It asks nobody.
func (hs *Hosts) HostsIn(v *catalog.View) api.HostList {
	leads := map[uint64]int{}
	for _, hostID := range hs.leaders(v) {
		leads[hostID]++
	}
	out := api.HostList{
		RepairAfter: hs.raft.RepairAfter(), PartitionsChanging: uint32(v.CountNeeding(catalog.NeedLayout)),
		Backup: hs.BackupStatus(v), Standby: hs.StandbyStatus(),
	}
	out.NewReplicas, out.NewWitnesses = Layout(v, hs.raft.DownHosts())
	inUse := v.Load()
	for _, h := range v.Hosts() {
		offset, refused, known := hs.ClockOf(h.ID)
		disk, excess := hs.diskOf(h)
		out.Hosts = append(out.Hosts, api.HostDetail{
			Disk: disk, ExcessBytes: excess, Relievable: disk != "" && hs.raft.MayRelieve(v, h.ID),
			Clock: offset, ClockKnown: known, ClockRefused: refused, Retired: v.Left(h.ID) - inUse[h.ID],
			HostInfo: hs.HostInfo(h),
			State:    v.HostState(h.ID).String(), Raft: h.RaftAddr, Replicas: v.Left(h.ID), Leaders: leads[h.ID],
		})
	}
	for _, m := range v.Moves() {
		move := moveUnderWay(v, m)
		if reason := hs.raft.MoveBlocked(v, m); reason != "" {
			move.Step, move.Reason = "blocked", reason
		}
		out.Moves = append(out.Moves, move)
	}
	plan := hs.raft.Planned()
	for _, planned := range plan {
		out.Moves = append(out.Moves, plannedMove(v, planned))
	}
	for _, r := range hs.raft.Repairs(v, plan) {
		out.Repairs = append(out.Repairs, &tierqv1.HostRepair{
			Host: r.HostID, State: r.State, InMs: uint64(r.In.Milliseconds()), Replicas: uint32(r.Replicas),
			Reason: r.Reason,
		})
	}
	return out
}

// AcceptClock implements api.Hosts.
func (hs *Hosts) AcceptClock(_ context.Context, hostID uint64, dryRun bool) (api.ClockState, error) {
	if hostID != hs.id {
		return api.ClockState{}, hs.askItself(hostID, "host %d is a witness: its clock is not used")
	}
	clock := hs.raft.Clock()
	r := clock.Reading()
	if !dryRun {
		hs.log.Warn("an operator has accepted this host's clock",
			event.Is("clock-accepted"), zap.Duration("offset", r.Offset), zap.Int("asked", r.Asked), zap.Bool("refused", r.Refused))
		clock.Accept()
	}
	return api.ClockState{Wall: r.Wall, GoesBy: r.GoesBy, Offset: r.Offset, Asked: r.Asked, Refused: r.Refused}, nil
}

// askItself sends a call on to another full host. A witness is refused with a text that takes its id.
func (hs *Hosts) askItself(id uint64, witness string) error {
	switch h, ok := hs.View().Host(id); {
	case !ok:
		return code.New(code.UnknownHost, "host %d is not in the fleet", id)
	case h.Role != catalog.HostFull:
		return code.New(code.InvalidArgument, witness, id)
	}
	return hs.Elsewhere(id, code.New(code.Unavailable, "host %d must answer itself", id))
}

func moveUnderWay(v *catalog.View, m catalog.Move) api.ReplicaMove {
	p, _ := v.Placement(m.Shard)
	from, _ := p.Replica(m.From)
	to, _ := p.Replica(m.To)
	out := api.ReplicaMove{Shard: m.Shard, Partition: p.Partition, Replica: uint64(m.From), From: from.HostID, To: to.HostID, Step: m.Step.String(), Why: "balance"}
	switch {
	case m.Widens() && m.Shard != catalog.ShardID:
		out.Why, out.Replica = p.WhyWider(m), uint64(m.To)
	case m.Widens():
		out.Why, out.Replica = "voters", uint64(m.To)
	case m.Narrows() && m.Shard == catalog.ShardID:
		out.Why = "voters"
	case from.State == catalog.ReplicaLost:
		out.Why = "lost"
	case p.Rebuilds(m):
		out.Why = "rebuild"
	case v.Repair(from.HostID).Due:
		out.Why = catalog.WhySilent
	case v.HostState(from.HostID) == catalog.HostDraining:
		out.Why = "draining"
	case p.Reshapes(m):
		out.Why = catalog.WhyLayout
	}
	if m.Narrows() {
		out.To = 0
	}
	if p.Rebuilds(m) {
		out.To = from.HostID
	}
	if m.Undo {
		out.Step, out.Reason = "undo", "the new replica did not start, or is not needed: it is removed"
	}
	out.Tenant, out.Queue = TenantName(v, m.Shard), QueueName(v, m.Shard)
	return out
}

func plannedMove(v *catalog.View, m catalog.Planned) api.ReplicaMove {
	p, _ := v.Placement(m.Shard)
	out := api.ReplicaMove{
		Shard: m.Shard, Queue: QueueName(v, m.Shard), Partition: p.Partition, Replica: uint64(m.From), From: m.FromHost, To: m.ToHost,
		Step: "planned", Why: m.Why, Reason: m.Reason, Tenant: TenantName(v, m.Shard),
	}
	if !m.Possible() {
		out.Step = "blocked"
	}
	return out
}

// CreateJoinToken implements api.Hosts.
func (hs *Hosts) CreateJoinToken(ctx context.Context, ttl time.Duration) (string, time.Time, error) {
	return hs.raft.CreateJoinToken(ctx, ttl)
}

// DrainHost implements api.Hosts.
func (hs *Hosts) DrainHost(ctx context.Context, hostID uint64, cancel bool) error {
	_, err := hs.Change(ctx, &catalog.DrainHost{HostID: hostID, Cancel: cancel})
	return err
}

// RemoveHost implements api.Hosts.
func (hs *Hosts) RemoveHost(ctx context.Context, hostID uint64, lost bool) (bool, error) {
	if _, err := hs.Change(ctx, &catalog.RemoveHost{HostID: hostID, Lost: lost}); err != nil {
		return false, err
	}
	return hs.raft.Catalog().RemovedHost(hostID), nil
}

// RebuildReplica implements api.Hosts.
func (hs *Hosts) RebuildReplica(ctx context.Context, shard, hostID uint64) error {
	return hs.raft.Rebuild(ctx, shard, hostID)
}

// MoveLeader implements api.Hosts.
func (hs *Hosts) MoveLeader(ctx context.Context, shard, toHost uint64) error {
	p, err := hs.placementWith(ctx, shard, toHost)
	if err != nil {
		return err
	}
	if err := hs.refuseWithheld(toHost, shard); err != nil {
		return err
	}
	to, ok := p.OnHost(toHost)
	if !ok || to.Birth == catalog.BirthWitness || !hs.Settled(shard, to.ID) {
		return code.New(code.InvalidArgument, "host %d has no full replica of shard %d that can lead", toHost, shard)
	}
	if err := hs.refuseStandby(toHost, shard); err != nil {
		return err
	}
	_, hostID, _, known := hs.raft.Leader(shard)
	switch {
	case !known:
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	case hostID != hs.id:
		return hs.Elsewhere(hostID, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone})
	case hostID == toHost:
		return hs.confirmLead(ctx, shard)
	}
	return hs.raft.HandOver(ctx, shard, to.ID)
}

// placementWith finds a shard's placement in the local view. That view may be late, so it asks the catalog
// linearizably if the view lacks the shard, or the shard's replica on the host.
func (hs *Hosts) placementWith(ctx context.Context, shard, hostID uint64) (catalog.Placement, error) {
	p, ok := hs.View().Placement(shard)
	if _, held := p.OnHost(hostID); !held {
		v, err := hs.raft.ReadCatalog(ctx)
		if err != nil {
			return p, err
		}
		p, ok = v.Placement(shard)
	}
	if !ok || p.Deleted {
		return p, code.New(code.UnknownPartition, "shard %d is not in the catalog", shard)
	}
	return p, nil
}

// confirmLead asks a quorum whether this host leads a shard. What a host knows of the leader may be late, and of a cold
// shard it is only a forecast.
func (hs *Hosts) confirmLead(ctx context.Context, shard uint64) error {
	if err := hs.raft.ReadIndex(ctx, shard); err != nil {
		return err
	}
	if leader, _ := hs.raft.OwnLeader(shard); leader != hs.id {
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	}
	return nil
}

// ListEvents implements api.Hosts.
func (hs *Hosts) ListEvents(ctx context.Context, r api.ListEvents) ([]api.HostEvent, uint64, error) {
	v := hs.View()
	if r.Host != hs.id {
		return nil, 0, hs.askItself(r.Host, "host: %d is a witness, which has no API: its log has its events")
	}
	var shards map[uint64]bool // nil: all
	if r.Queue != "" {
		q, err := hs.Queue(ctx, r.Queue)
		if err != nil {
			return nil, 0, err
		}
		shards = make(map[uint64]bool, len(q.Shards))
		for _, s := range q.Shards {
			shards[s] = true
		}
	}
	concerns := func(shard uint64) bool { // events of the host and the catalog concern everybody
		if shards != nil {
			return shards[shard]
		}
		return !r.OwnTenant || shard <= catalog.ShardID || TenantName(v, shard) == callingTenant(ctx)
	}
	kept, newest := hs.Events.Since(r.After, r.Limit, func(e *event.Event) bool {
		return (r.Event == "" || e.Name == r.Event) && concerns(e.Shard)
	})
	events := make([]api.HostEvent, len(kept))
	for i, e := range kept {
		events[i] = api.HostEvent{Event: e}
		if q, ok := v.QueueOfShard(e.Shard); ok {
			events[i].Tenant, events[i].Queue, events[i].Partition = q.Tenant, q.Name, uint32(slices.Index(q.Shards, e.Shard))
		}
	}
	return events, newest, nil
}
