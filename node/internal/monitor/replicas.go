package monitor

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// depth says how much a report tells of a replica.
type depth bool

const (
	brief    depth = false
	detailed depth = true
)

// replicaCache is what one report leaves to the next of a replica that serves.
type replicaCache struct {
	part   *partition.Partition
	view   *catalog.View // names the homes' hosts
	stored *surveyv1.Stored
	oldest []*oldest // as Replica.live
	// When the partition, and each of stored.Groups, last lost a message.
	lostAt       queue.Stamp
	groupsLostAt []queue.Stamp
}

// replicas reports on those of the shards that have a full replica here. It takes the cache of the last report, which
// may be nil, and returns that for the next.
func (h *Host) replicas(shards []uint64, last map[uint64]*replicaCache,
	d depth) ([]*surveyv1.Replica, map[uint64]*replicaCache) {
	v, status := h.Raft.Catalog(), h.Checks()
	out, next := make([]*surveyv1.Replica, 0, len(shards)), make(map[uint64]*replicaCache, len(shards))
	for _, shard := range shards {
		if _, exists := v.QueueOfShard(shard); !exists {
			continue
		}
		r := &surveyv1.Replica{Shard: shard}
		if !h.addStanding(r, status, d) {
			continue
		}
		out = append(out, r)
		if part := h.Member.Local(shard); part != nil && !h.Member.Withholds(h.ID, shard) {
			next[shard] = last[shard].refreshed(part, v, d)
			h.addFigures(r, next[shard], d)
		} else if part == nil {
			h.Member.Peek(shard, func(part *partition.Partition) { h.addCold(r, part, v, d) })
		}
	}
	now := time.Now()
	readOldest(next, now)
	for _, r := range out {
		if c := next[r.Shard]; c != nil && c.part.Withheld() {
			r.Lead, r.Stored, r.Live = nil, nil, nil
		} else if c != nil {
			c.addOldest(r.Live, now, d)
		}
	}
	return out, next
}

// addCold adds the figures of a cold replica. No cache can keep such a partition.
func (h *Host) addCold(r *surveyv1.Replica, part *partition.Partition, v *catalog.View, d depth) {
	c, now := (*replicaCache)(nil).refreshed(part, v, d), time.Now()
	h.addFigures(r, c, d)
	readOldest(map[uint64]*replicaCache{r.Shard: c}, now)
	c.addOldest(r.Live, now, d)
}

// addStanding adds this host's row of the shard's status. It returns false if the host has no full replica.
func (h *Host) addStanding(r *surveyv1.Replica, statusOf StatusFunc, d depth) bool {
	own := func(row *tierqv1.ReplicaStanding) bool { return row.Host == h.ID }
	if d == brief && !h.Troubled(r.Shard) {
		rows := statusOf(r.Shard, false).Replicas
		if i := slices.IndexFunc(rows, own); i < 0 || rows[i].Standing == "ok" {
			return i >= 0
		}
	}
	status := statusOf(r.Shard, true)
	i := slices.IndexFunc(status.Replicas, own)
	if i >= 0 {
		r.Standing, r.LastRound = status.Replicas[i], status.Last
	}
	return i >= 0
}

// refreshed returns c if the replica has applied nothing since, else a new cache. c may be nil.
func (c *replicaCache) refreshed(part *partition.Partition, v *catalog.View, d depth) *replicaCache {
	var known []*oldest
	if c != nil && c.part == part {
		if c.view == v && c.stored.Applied == uint64(part.State().Meta().Applied) {
			return c
		}
		known = c.oldest
	}
	f := part.Figures()
	sums := f.Meta.Counters
	stored := &surveyv1.Stored{
		Applied: uint64(f.Meta.Applied), Messages: sums.Messages, Bytes: sums.Bytes, Delayed: sums.Delayed,
		Published: sums.Published, Full: f.Full, Unmatched: f.Meta.Unmatched, Schedules: f.Meta.Schedules,
		UnmatchedKept: f.Meta.UnmatchedKept.Total(), LostWithoutGroup: f.Meta.LostWithoutGroup,
	}
	c = &replicaCache{part: part, view: v, stored: stored, oldest: followOldest(known, f)}
	c.lostAt = f.Meta.LostWithoutGroupAt
	for _, g := range f.Groups {
		stored.Groups, c.groupsLostAt = append(stored.Groups, trimmed(g.Proto(), d)), append(c.groupsLostAt, g.LostAt)
	}
	return c
}

// trimmed keeps what the loads, the rates and the doctor read of a group.
func trimmed(g *tierqv1.Group, d depth) *tierqv1.Group {
	if d == detailed {
		return g
	}
	c := g.Config
	var lost *tierqv1.GroupEnds
	if g.Expired > 0 {
		lost = &tierqv1.GroupEnds{Expired: g.Ends.Expired, Dropped: g.Ends.Dropped}
	}
	return &tierqv1.Group{
		Name: g.Name, Id: g.Id, Partition: g.Partition, HomeHost: g.HomeHost, Unfinished: g.Unfinished, Acked: g.Acked,
		Dead: g.Dead, Retrying: g.Retrying, RetriesTotal: g.RetriesTotal, DeadTotal: g.DeadTotal, Exports: g.Exports,
		Config: &tierqv1.GroupConfig{MaxInFlight: c.MaxInFlight, Paused: c.Paused, DeadLetterQueue: c.DeadLetterQueue},

		Exported: g.Exported, Ends: lost,
	}
}

// addFigures adds the state, and what this host knows as the leader or as a home.
func (h *Host) addFigures(r *surveyv1.Replica, c *replicaCache, d depth) {
	r.Stored, r.Live = c.stored, make([]*surveyv1.Live, len(c.oldest))
	for i := range r.Live {
		r.Live[i] = &surveyv1.Live{}
	}
	if _, leader, term, _ := h.Raft.Leader(r.Shard); leader == h.ID && !c.part.IsCold() {
		state, copies := c.part.PeekQuorum()
		r.Lead = &surveyv1.Lead{Term: term, QuorumState: state, DataCopies: uint32(copies)}
	}
	r.UnmatchedLately, r.ScheduleFault = c.part.UnmatchedLately(), c.part.ScheduleFault()
	r.ClockAheadMs, r.ScheduleWarnings = c.part.ClockAheadMs(), c.part.ScheduleWarnings()
	r.LostLately = c.part.Lately(c.lostAt)
	presences := c.part.Presences()
	for i, g := range c.stored.Groups {
		live, p := r.Live[i], presences[queue.GroupID(g.Id)]
		live.LostLately = c.part.Lately(c.groupsLostAt[i])
		switch {
		case d == detailed || p.Stalled:
			live.Account = accountOf(c.part, queue.GroupID(g.Id), partition.ForLists)
		case g.Retrying > 0: // Unhandled jobs and suspects are among these.
			if a := accountOf(c.part, queue.GroupID(g.Id), partition.ForScrapes); a.GetUnhandled()+a.GetSuspects() > 0 {
				live.Account = a
			}
		}
		if g.HomeHost != h.ID {
			continue
		}
		live.InFlight, live.WaitingReceives = uint64(p.Leased), uint64(p.Waiters)
		live.Parked = c.part.ParkedExport(queue.GroupID(g.Id)).Proto()
		for _, name := range p.Consumers {
			live.Consumers = append(live.Consumers, hashOf(g.Name+"/"+name))
		}
	}
	r.Moving = len(presences) > 0 && uint64(c.part.State().Meta().Applied) != c.stored.Applied
}

// accountOf returns nil if the group has gone, or cannot be read.
func accountOf(part *partition.Partition, id queue.GroupID, rest partition.Rest) *tierqv1.GroupAccount {
	g, exists := part.State().Group(id)
	a, err := part.Account(&g, rest)
	if !exists || err != nil {
		return nil
	}
	return route.ProtoAccount(&a)
}

// hashOf is equal on all hosts and versions, so that a consumer of several partitions counts once.
func hashOf(text string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(text))
	return h.Sum64()
}
