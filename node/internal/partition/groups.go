package partition

import (
	"context"
	"time"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Group is a group of a partition as one call has read it, after a barrier.
type Group struct {
	p     *Partition
	queue string
	info  queue.GroupInfo
}

// Group reads a group after a barrier. The answers of the Group carry queueName.
func (p *Partition) Group(ctx context.Context, queueName, name string) (Group, error) {
	if err := p.Barrier(ctx); err != nil {
		return Group{}, err
	}
	info, err := p.FindGroup(ctx, name)
	return Group{p, queueName, info}, err
}

// FindGroup finds a group by name, after a read barrier if it is not known here yet.
func (p *Partition) FindGroup(ctx context.Context, name string) (queue.GroupInfo, error) {
	if g, ok := p.reader.GroupByName(name); ok {
		return g, nil
	}
	if err := p.raft.ReadIndex(ctx); err != nil {
		return queue.GroupInfo{}, err
	}
	if g, ok := p.reader.GroupByName(name); ok {
		return g, nil
	}
	q, ok := p.fleet.View().QueueOfShard(p.shard)
	if !ok { // The queue is being deleted.
		return queue.GroupInfo{}, code.New(code.UnknownGroup, "group %q does not exist", name)
	}
	return queue.GroupInfo{}, code.New(code.UnknownGroup, "%s", advice.NoGroup(q.Tenant, q.Name, name))
}

// Info is the group as it was read.
func (g Group) Info() queue.GroupInfo { return g.info }

// Shard is the shard of the group's partition.
func (g Group) Shard() uint64 { return g.p.shard }

// CreateGroup makes a group whose home is first; 0 chooses one of the alive full replicas by a hash of shard and name.
func (p *Partition) CreateGroup(ctx context.Context, r api.CreateGroup, first queue.ReplicaID) (api.GroupInfo, error) {
	if first == 0 {
		first = p.candidates.home(r.Name)
	}
	r.Config.EnsureDefaults()
	if err := r.Config.Validate(); err != nil {
		return api.GroupInfo{}, code.New(code.InvalidArgument, "%v", err)
	}
	p.awaitReports(ctx) // Below queue.LevelCollect, the messages that a first group skips would be removed at once.
	if err := p.raiseLevel(ctx); err != nil {
		return api.GroupInfo{}, err
	}
	if err := p.mayStore(ctx, &r.Config); err != nil {
		return api.GroupInfo{}, err
	}
	res, err := p.carried(ctx, &queue.Group{
		Stamp: p.raft.Stamp(), Op: queue.GroupCreate, OperationID: Operation(r.OperationID),
		Name: r.Name, Start: r.Start, Config: r.Config, FirstHome: first,
	})
	if err != nil {
		return api.GroupInfo{}, err
	}
	g, ok := p.reader.Group(res.Group)
	if !ok {
		return api.GroupInfo{}, code.New(code.UnknownGroup, "group %q was deleted at once", r.Name)
	}
	p.quotas.GroupsChanged(ctx, p.shard, queue.UsageOf(p.reader))
	return p.groupInfo(r.Queue, g, p.HomeStats()), nil
}

// Delete deletes the group.
func (g Group) Delete(ctx context.Context) error {
	err := g.proposeAtEpoch(ctx, queue.Group{Op: queue.GroupDelete})
	if err == nil {
		g.p.quotas.GroupsChanged(ctx, g.p.shard, queue.UsageOf(g.p.reader))
	}
	return err
}

// Reset gives the group another start.
func (g Group) Reset(ctx context.Context, start queue.Start) (api.GroupInfo, error) {
	return g.after(g.proposeAtEpoch(ctx, queue.Group{Op: queue.GroupReset, Start: start}))
}

// Configure replaces one version of the group's configuration; what clients cannot set stays.
func (g Group) Configure(ctx context.Context, cfg queue.GroupConfig, version uint64) (api.GroupInfo, error) {
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return api.GroupInfo{}, code.New(code.InvalidArgument, "config: %v", err)
	}
	if err := g.p.mayStore(ctx, &cfg); err != nil {
		return api.GroupInfo{}, err
	}
	if cfg.Filter != g.info.Config.Filter {
		if err := g.siftForChange(ctx); err != nil {
			return api.GroupInfo{}, err
		}
	}
	info, err := g.after(g.propose(ctx, queue.Group{Op: queue.GroupConfigure, ExpectedVersion: version, Config: cfg}))
	if err == nil && info.ID == 0 {
		return api.GroupInfo{}, code.New(code.UnknownGroup, "the group was deleted meanwhile")
	}
	return info, err
}

// Pause pauses or resumes the group, unless its configuration has changed since it was read.
func (g Group) Pause(ctx context.Context, paused bool) (api.GroupInfo, error) {
	cfg := g.info.Config
	if cfg.Paused == paused { // The call that has made the change may have ended before the home knew of it.
		return g.after(g.awaitHome(ctx))
	}
	cfg.Paused = paused
	return g.Configure(ctx, cfg, g.info.ConfigVersion)
}

func (g Group) propose(ctx context.Context, cmd queue.Group) error {
	cmd.Stamp, cmd.OperationID, cmd.ID = g.p.raft.Stamp(), Operation(0), g.info.ID
	if _, err := g.p.carried(ctx, &cmd); err != nil {
		return err
	}
	return g.awaitHome(ctx)
}

// proposeAtEpoch proposes a command that expects the group's epoch, and again if only that has changed meanwhile. A
// new home raises the epoch, as after each wake of a cold partition, and the operator's command is still meant.
func (g Group) proposeAtEpoch(ctx context.Context, cmd queue.Group) error {
	for {
		cmd.ExpectedEpoch = g.info.Epoch
		err := g.propose(ctx, cmd)
		now, ok := g.p.reader.Group(g.info.ID)
		if !code.Is(err, code.MutationFenced) || !ok || now.Epoch == g.info.Epoch {
			return err
		}
		g.info = now
	}
}

// after describes the group after a change that has ended with err.
func (g Group) after(err error) (api.GroupInfo, error) {
	if err != nil {
		return api.GroupInfo{}, err
	}
	now, _ := g.p.reader.Group(g.info.ID)
	return g.p.groupInfo(g.queue, now, g.p.HomeStats()), nil
}

// ListGroups describes all groups after a barrier.
func (p *Partition) ListGroups(ctx context.Context, queueName string) ([]api.GroupInfo, error) {
	if err := p.Barrier(ctx); err != nil {
		return nil, err
	}
	return p.groupInfos(queueName, p.reader.Groups()), p.fence.or(nil)
}

// Describe adds the partition's state and groups to the description of its queue.
func (p *Partition) Describe(info api.QueueInfo) (api.QueueInfo, error) {
	meta, groups := p.reader.ReadStats()
	info.HasState, info.Last = true, meta.Last
	info.Messages, info.Bytes, info.Delayed = meta.Counters.Messages, meta.Counters.Bytes, meta.Counters.Delayed
	info.Groups, info.Unmatched, info.Schedules = p.groupInfos(info.Name, groups), meta.Unmatched, meta.Schedules
	for i := range info.Partitions {
		if own := &info.Partitions[i]; own.Shard == p.shard {
			own.Unmatched, own.UnmatchedLately = meta.Unmatched, p.UnmatchedLately()
			own.UnmatchedKept = meta.UnmatchedKept.Total()
			own.ScheduleFault, own.ClockAheadMs = p.ScheduleFault(), p.ClockAheadMs()
			own.ScheduleWarnings = p.ScheduleWarnings()
			own.LostWithoutGroup, own.LostLately = meta.LostWithoutGroup, p.Lately(meta.LostWithoutGroupAt)
		}
	}
	return info, p.fence.or(nil)
}

// groupInfos describes groups, and how long the oldest message of each has waited.
func (p *Partition) groupInfos(queueName string, groups []queue.GroupInfo) []api.GroupInfo {
	stats := p.HomeStats()
	out, begun := make([]api.GroupInfo, len(groups)), time.Now()
	for i, g := range groups {
		out[i] = p.groupInfo(queueName, g, stats)
		if g.Counters.Unfinished > 0 && time.Since(begun) < oldestTime {
			p.addOldest(&out[i])
		}
	}
	return out
}

// groupInfo describes a group with its account. A failed read leaves the account out: the fault is seen elsewhere.
func (p *Partition) groupInfo(queueName string, g queue.GroupInfo, stats HomeStats) api.GroupInfo {
	info := p.storedInfo(queueName, g)
	info.InFlight, info.Waiting, info.Parked = stats[g.ID].Leased, stats[g.ID].Waiters, p.ParkedExport(g.ID)
	info.LostLately = p.Lately(g.LostAt)
	if a, err := p.Account(&g, ForLists); err == nil {
		info.Account, info.InFlight = &a, int(a.InFlight)
	}
	return info
}

// storedInfo describes a group by what changes only with the log or the catalog.
func (p *Partition) storedInfo(queueName string, g queue.GroupInfo) api.GroupInfo {
	h, _ := p.fleet.View().HostOf(p.shard, g.Home)
	return api.GroupInfo{
		GroupInfo: g, Queue: queueName, Partition: p.fleet.Placement(p.shard).Partition, HomeHost: h.ID,
		HomeAPI: address.Told(h.ClientAddr),
	}
}

// oldestTime bounds how long one list of groups looks for oldest messages.
const oldestTime = 2 * time.Second

// addOldest adds how long a group's oldest message has waited. A failed read leaves it out: it is seen elsewhere.
func (p *Partition) addOldest(info *api.GroupInfo) {
	now := p.raft.Stamp()
	a, since, found, err := p.reader.Oldest(info.ID, now)
	if err != nil || !found {
		return
	}
	info.Oldest = a
	if now > since {
		info.OldestAge = time.Duration(now-since) * time.Millisecond
	}
}
