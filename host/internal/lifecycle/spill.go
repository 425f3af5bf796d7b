package lifecycle

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
)

const (
	// spillEvery is the pause between two rounds if nothing is left to do.
	spillEvery = 500 * time.Millisecond
	// spillRoundBytes bounds what one round copies. A spill takes disk space before it frees any.
	spillRoundBytes = 32 << 20
	// spillRest is how many times as long as its last step the spiller pauses, unless space is short.
	spillRest = 3
	// spillRetry is the pause of a shard whose spill has failed.
	spillRetry = 5 * time.Second
)

// Spiller decides whether the store may refer to bodies in the Raft log, and moves those bodies into the store in the
// background (DESIGN.md#spilling). It needs no running replica.
type Spiller struct {
	*env.Env
	cfg       *Config
	engine    *engine.Engine
	storage   *storage.Storage
	roster    *fleetview.Roster
	summaries *coldstart.Summaries
	failures  *Failures

	// Only Run uses the following fields.
	shards    map[uint64]*spilledShard
	nextShard uint64 // where the next round begins, so that a large backlog starves no other shard
	flushedAt time.Time
	warning   task.Occasionally
}

// spilledShard is what the Spiller remembers of a shard with retained entries.
type spilledShard struct {
	age     bodyAge
	retryAt time.Time
}

// referenceOptions returns the rules by which a replica's state machine writes references, or nil if it writes none.
//
// A body stays in the log only while another full replica is up. Damage can cost a host its whole log, whereas the
// store mostly loses one block. The only copy of a message therefore goes into the store.
func (s *Spiller) referenceOptions(run *engine.Replica) *queue.ReferenceOptions {
	if s.cfg.NoBodyReferences || s.storage.Bodies == nil {
		return nil
	}
	backs := func(r catalog.Replica) bool {
		return r.HostID != s.HostID && fleetview.IsFullVoter(r) && s.roster.Up(r.HostID)
	}
	var backed bool
	var until time.Duration
	allowed := func() bool {
		if now := s.Tasks.Uptime(); now >= until {
			p, _ := s.roster.Placement(run.Shard)
			backed, until = slices.ContainsFunc(p.Replicas, backs), now+s.ReportInterval
		}
		return backed && s.storage.Bodies.Enabled()
	}
	return &queue.ReferenceOptions{Replica: run.ID, MinBodyBytes: s.cfg.MinReferenceBytes, Allowed: allowed}
}

// Run keeps the retained entries of the Raft log young and within their limit, until ctx ends.
func (s *Spiller) Run(ctx context.Context) {
	if s.storage.Bodies == nil {
		return
	}
	if s.storage.Identity.AllowsReferences() {
		s.storage.Store.OpenReferencing()
	}
	s.flushedAt = time.Now()
	for ctx.Err() == nil {
		if more := s.round(ctx, s.engine.RaftLog()); !more {
			task.Pause(ctx, spillEvery)
		}
	}
}

// round spills up to spillRoundBytes, and releases what has become free. It reports whether more is due.
func (s *Spiller) round(ctx context.Context, log *wal.Log) (more bool) {
	sizes := log.Sizes()
	limit := s.storage.Disk.RetainLimit(sizes.RetainedBytes)
	if s.mayRefer() {
		s.storage.Bodies.SetLimit(limit)
	}
	more = s.spillShards(ctx, log.Retentions(), sizes.RetainedBytes > limit)
	st := s.storage.Store
	if st.ReleaseEntries() && time.Since(s.flushedAt) >= flushInterval(log.Sizes(), limit) && ctx.Err() == nil {
		st.Sync()
		st.ReleaseEntries()
		s.flushedAt = time.Now()
	}
	return more
}

// mayRefer reports whether this host may write references. The catalog's level shows that an upgrade can no longer be
// rolled back. Before the first reference, the data directory is marked, so that an older version refuses it.
func (s *Spiller) mayRefer() bool {
	v := s.roster.Catalog()
	if s.cfg.NoBodyReferences || !v.Reached(catalog.LevelMessageMoves) || v.Single() {
		return false
	}
	err := s.storage.Identity.AllowReferences()
	if err != nil && s.warning.Due() {
		s.Log.Warn("message bodies are not kept in the Raft log yet", zap.Error(err))
	}
	return err == nil
}

// spillShards visits the shards with retained entries in turn, and reports whether it has stopped at the round's bound.
func (s *Spiller) spillShards(ctx context.Context, list []wal.Retention, overLimit bool) (more bool) {
	known := s.shards
	s.shards = make(map[uint64]*spilledShard, len(list))
	for _, r := range list {
		if s.shards[r.ShardID] = known[r.ShardID]; known[r.ShardID] == nil {
			s.shards[r.ShardID] = new(spilledShard)
		}
	}
	first := max(slices.IndexFunc(list, func(r wal.Retention) bool { return r.ShardID >= s.nextShard }), 0)
	left := s.storage.Disk.SpillRoom(spillRoundBytes)
	for _, r := range slices.Concat(list[first:], list[:first]) {
		shard, upTo, due := s.plan(r, overLimit)
		if left == 0 { // The disk has no room for a copy, but consumers can still free entries.
			upTo = 0
		}
		for due && ctx.Err() == nil {
			var bytes int
			if bytes, due = s.step(ctx, shard, upTo, overLimit); bytes > 0 && bytes >= left {
				s.nextShard = r.ShardID + 1
				return true
			}
			left -= bytes
		}
	}
	return false
}

// plan returns the shard of some retained entries, and the result of spillCase.target. It releases the entries if the
// store has no use for them.
func (s *Spiller) plan(r wal.Retention, overLimit bool) (shard *store.Shard, upTo uint64, due bool) {
	st, state, now := s.storage.Store, s.shards[r.ShardID], time.Now()
	if r.Removed {
		st.ReleaseUnreferenced(r.ShardID, r.ReplicaID)
		return nil, 0, false
	}
	shard, err := st.Shard(r.ShardID)
	if err != nil { // The replica's start reports that.
		return nil, 0, false
	}
	entries, refers := shard.References()
	if !refers {
		st.ReleaseUnreferenced(r.ShardID, r.ReplicaID)
		return nil, 0, false
	}
	summary, _ := s.summaries.Get(r.ShardID)
	c := spillCase{
		Retention: r, aged: state.age.dueIndex(now, s.cfg.SpillAfter, entries.Last),
		unwanted: summary.Cold || s.cfg.NoBodyReferences, overLimit: overLimit,
	}
	if c.aged < entries.First { // All that has aged is gone already.
		c.aged = 0
	}
	if run, err := s.engine.FullReplica(r.ShardID); err == nil {
		usage, open := run.Usage()
		c.storedBytes, c.running = usage.Bytes, open
	}
	upTo, due = c.target()
	return shard, upTo, due && !now.Before(state.retryAt)
}

// step is store.Shard.Spill, followed by a pause unless the work is urgent.
func (s *Spiller) step(ctx context.Context, shard *store.Shard, upTo uint64, urgent bool) (bytes int, more bool) {
	began := time.Now()
	bytes, more, err := shard.Spill(upTo)
	if err != nil && !errors.Is(err, store.ErrSuperseded) {
		s.shards[shard.ID()].retryAt = began.Add(spillRetry)
		s.failures.ReadFailed(shard.ID(), err)
		if s.warning.Due() {
			s.Log.Warn("message bodies stay in the Raft log for now", zap.Uint64("shard", shard.ID()), zap.Error(err))
		}
	}
	if (more || bytes > 0) && !urgent {
		task.Pause(ctx, spillRest*time.Since(began))
	}
	return bytes, more
}
