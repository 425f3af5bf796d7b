package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// relayout is one call about layouts, as it concerns a view.
type relayout struct {
	v       *catalog.View
	queueID uint64 // 0: the whole fleet
	change  *tierqv1.LayoutChange
}

func (r relayout) asked() catalog.Layout {
	return catalog.Layout{Replicas: r.change.GetReplicas(), Witnesses: r.change.GetWitnesses()}
}

// after returns the layout that a queue, or with id 0 a new queue, has after the call.
func (r relayout) after(queueID uint64, before catalog.Layout) catalog.Layout {
	if former, ok := r.v.FormerLayout(queueID); ok && r.change.GetCancel() {
		return former
	}
	return cmp.Or(r.asked(), before)
}

func (r relayout) queues() []catalog.Queue {
	if q, ok := r.v.QueueByID(r.queueID); ok {
		return []catalog.Queue{q}
	} else if r.queueID != 0 {
		return nil
	}
	return slices.Concat(r.v.AllQueues(), r.v.Queues(catalog.StagingTenant))
}

// changed counts the queues to which the call gives another layout.
func (r relayout) changed() (n uint32) {
	for _, q := range r.queues() {
		if r.after(q.ID, q.Layout()) != q.Layout() {
			n++
		}
	}
	return n
}

func (r relayout) command() catalog.Command {
	if r.change.GetCancel() {
		return &catalog.CancelLayout{QueueID: r.queueID}
	}
	return &catalog.SetLayout{QueueID: r.queueID, Layout: r.asked()}
}

// ChangeLayout implements api.Layouts.
func (m *Member) ChangeLayout(ctx context.Context, name string,
	c *tierqv1.LayoutChange) (_ *tierqv1.ChangeLayoutResponse, err error) {
	r := relayout{change: c}
	changes := c.GetReplicas() != 0 || c.GetCancel()
	if !changes {
		r.v = m.FreshView(ctx)
	} else if r.v, err = m.raft.ReadCatalog(ctx); err != nil {
		return nil, err
	}
	q, ok := QueueIn(ctx, r.v, name)
	if r.queueID = q.ID; name != "" && !ok {
		return nil, UnknownQueue(ctx, r.v, name)
	}
	switch {
	case c.GetDryRun():
		return m.forecast(r)
	case !changes:
		return m.layoutProgress(r.v, r.queueID), nil
	}
	res, err := m.Change(ctx, r.command())
	if err != nil {
		return nil, err
	}
	out := m.layoutProgress(m.raft.Catalog(), r.queueID)
	if out.Queues = r.changed(); out.Queues > 0 || r.queueID == 0 && res.Version > r.v.Version() {
		fields := []zap.Field{
			event.Is("layout-changed"), zap.Uint32("queues", out.Queues), zap.Bool("cancel", c.GetCancel()),
			zap.Stringer("layout", catalog.Layout{Replicas: out.Replicas, Witnesses: out.Witnesses}),
		}
		if ok {
			fields = append(fields, zap.Uint64("shard", q.Shards[0]))
		}
		m.log.Info("queues are to have another layout", fields...)
	}
	return out, nil
}

// layoutOf returns the layout of a queue, or with id 0 of new queues.
func (m *Member) layoutOf(v *catalog.View, queueID uint64) (l catalog.Layout) {
	if q, ok := v.QueueByID(queueID); ok {
		return q.Layout()
	}
	l.Replicas, l.Witnesses = Layout(v, m.raft.DownHosts())
	return l
}

// layoutProgress tells what is left of a change. Its cost does not grow with the number of queues.
func (m *Member) layoutProgress(v *catalog.View, queueID uint64) *tierqv1.ChangeLayoutResponse {
	l, left := m.layoutOf(v, queueID), v.CountNeeding(catalog.NeedLayout)
	if q, _ := v.QueueByID(queueID); queueID != 0 {
		left = v.Changing(q)
	}
	out := &tierqv1.ChangeLayoutResponse{Replicas: l.Replicas, Witnesses: l.Witnesses, PartitionsLeft: uint32(left)}
	if left == 0 {
		return out
	}
	counts := func(shard uint64) bool {
		p, _ := v.Placement(shard)
		return v.Needs(shard, catalog.NeedLayout) && (queueID == 0 || p.QueueID == queueID)
	}
	for _, move := range v.Moves() {
		if counts(move.Shard) {
			out.Moves = append(out.Moves, moveUnderWay(v, move).Proto())
		}
	}
	for _, planned := range m.raft.Planned() {
		if !planned.Possible() && counts(planned.Shard) {
			out.Blocked = cmp.Or(out.Blocked, planned.Reason)
		}
	}
	return out
}

// forecast answers a dry run.
func (m *Member) forecast(r relayout) (*tierqv1.ChangeLayoutResponse, error) {
	l := r.after(r.queueID, m.layoutOf(r.v, r.queueID))
	if l == (catalog.Layout{}) { // New queues would go by the hosts again.
		l = catalog.Layout(replicated(r.v))
	}
	out := &tierqv1.ChangeLayoutResponse{Replicas: l.Replicas, Witnesses: l.Witnesses, Queues: r.changed()}
	if r.asked().Replicas != 0 && (out.Queues > 0 || r.queueID == 0) {
		if err := r.v.MayHave(l); err != nil {
			return nil, err
		}
	}
	var shards []uint64
	for _, q := range r.queues() {
		shards = append(shards, r.v.AllShards(q)...)
	}
	hosts, largest, last := map[uint64]*tierqv1.LayoutForecast{}, map[uint64][]uint64{}, uint64(0)
	want := func(q catalog.Queue) catalog.Layout { return r.after(q.ID, q.Layout()) }
	out.Blocked = r.v.Forecast(shards, want, func(shard, hostID uint64, comes bool) {
		if shard != last {
			last, out.PartitionsLeft = shard, out.PartitionsLeft+1
		}
		h, _ := r.v.Host(hostID)
		f := cmp.Or(hosts[hostID], &tierqv1.LayoutForecast{Host: hostID, Role: h.Role.String()})
		hosts[hostID] = f
		var bytes uint64
		if h.Role == catalog.HostFull {
			bytes = m.raft.StateBytes(r.v, shard)
		}
		if comes {
			f.ReplicasAdded, f.BytesAdded = f.ReplicasAdded+1, f.BytesAdded+bytes
			largest[hostID] = append(largest[hostID], bytes)
		} else {
			f.ReplicasRemoved, f.BytesRemoved = f.ReplicasRemoved+1, f.BytesRemoved+bytes
		}
	})
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		f, sizes := hosts[id], largest[id]
		slices.Sort(sizes)
		f.RoomNeeded = f.BytesAdded
		for _, bytes := range sizes[max(len(sizes)-catalog.MaxMoves, 0):] { // A state may first arrive as a file.
			f.RoomNeeded += bytes
		}
		room, told := m.raft.SpareBytes(id)
		f.Room, f.Fits = room, f.ReplicasAdded == 0 || told && room >= f.RoomNeeded
		out.Hosts = append(out.Hosts, f)
	}
	return out, nil
}

// PauseRepair implements api.Layouts.
func (m *Member) PauseRepair(
	ctx context.Context, hostID uint64, d time.Duration,
) (*tierqv1.PauseRepairResponse, error) {
	out := &tierqv1.PauseRepairResponse{RepairAfterMs: uint64(m.raft.RepairAfter().Milliseconds())}
	if d > 0 {
		now, err := m.raft.Clock().Wall()
		if err != nil {
			return nil, err
		}
		out.UntilUnixMs = uint64(now) + uint64(d.Milliseconds())
	}
	if _, err := m.Change(ctx, &catalog.PauseRepair{HostID: hostID, UntilMs: out.UntilUnixMs}); err != nil {
		return nil, err
	}
	m.log.Info("the pause of a host's repair is set", event.Is("repair-paused"), zap.Uint64("of", hostID),
		zap.Duration("for", d))
	return out, nil
}
