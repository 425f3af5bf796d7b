package host

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

// switchFleet is a fleet in which host 1 lists and host 2 switches. Logs are cut and states are streamed only on
// demand, so that no stream hides a switch that failed.
type switchFleet struct {
	*testFleet
	streams *atomic.Bool
	disks   *fakeDisks
}

// streamGate discards the streams of queues that begin while it is shut. A refusal would cut off the whole host.
type streamGate struct {
	tap
	raftio.ITransport
	open *atomic.Bool
}

func (g streamGate) Raft(_ uint64, under raftio.ITransport, _ func(string) (uint64, bool)) raftio.ITransport {
	g.ITransport = under
	return g
}

func (g streamGate) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	c, err := g.ITransport.GetSnapshotConnection(ctx, target)
	if err != nil || g.open.Load() {
		return c, err
	}
	return shutStream{c}, nil
}

type shutStream struct{ raftio.ISnapshotConnection }

func (s shutStream) SendChunk(chunk raftpb.Chunk) error {
	if chunk.ShardID != catalog.ShardID && !chunk.Witness {
		return nil
	}
	return s.ISnapshotConnection.SendChunk(chunk)
}

func startSwitchFleet(t *testing.T, full, witnesses int) switchFleet {
	f := switchFleet{newTestFleet(t, full, witnesses), new(atomic.Bool), new(fakeDisks)}
	f.tune = func(c *Config) {
		f.disks.tune(c)
		c.Faults = streamGate{open: f.streams}
	}
	f.startAll()
	f.settled(catalog.ShardID)
	f.awaitLogs(catalog.ShardID)
	return f
}

// newShards makes queues with a message each.
func (f switchFleet) newShards(n int, full, witnesses uint32) (shards []uint64) {
	for i := range n {
		shards = append(shards, f.create(1, string(rune('a'+i)), full, witnesses).Shards[0])
	}
	for _, shard := range shards {
		f.settled(shard)
		f.serves(shard)
		f.enqueue(f.hosts[1], shard)
		f.awaitLogs(shard)
		f.awaitEqual(shard, 2)
	}
	return shards
}

// awaitLogs waits until every running host knows what any of them has committed.
func (f switchFleet) awaitLogs(shard uint64) {
	var want uint64
	for _, h := range f.hosts {
		marks, _ := h.LogMarks(shard)
		want = max(want, marks.Commit)
	}
	for _, h := range f.hosts {
		eventually(f.t, "the replica has the log", func() bool {
			got, _ := h.LogMarks(shard)
			return got.Commit >= want
		})
	}
}

func (f switchFleet) awaitRuns(shard, hostID uint64) {
	f.t.Helper()
	h := f.hosts[hostID]
	eventually(f.t, "the replica runs", func() bool {
		mu := &hosttest.Field[[64]waitlock.Mutex](h.runner, "shardMu")[shard%64] // A start under way holds it.
		mu.Lock()
		defer mu.Unlock()
		_, ok := h.Reader(shard)
		return ok
	})
}

func (f switchFleet) awaitEqual(shard, hostID uint64) {
	f.t.Helper()
	f.awaitRuns(shard, 1)
	f.awaitRuns(shard, hostID)
	f.equal(shard, 1, hostID)
}

// cut publishes, and cuts a host's log beyond all that was in it before.
func (f switchFleet) cut(shard, hostID uint64) {
	h := f.hosts[hostID]
	f.awaitRuns(shard, hostID)
	f.enqueue(h, shard)
	marks, _ := h.LogMarks(shard)
	log, err := nodeHostOf(h).GetLogReader(shard)
	require.NoError(f.t, err)
	ctx := within(f.t, patience)
	for first := uint64(0); first <= marks.Last; first, _ = log.GetRange() {
		require.NoError(f.t, ctx.Err(), "the log is not cut: %v", err)
		f.enqueue(h, shard)
		_, err = nodeHostOf(h).SyncRequestSnapshot(ctx, shard,
			dragonboat.SnapshotOption{OverrideCompactionOverhead: true})
	}
}

func (f switchFleet) stored(shard uint64) *store.Shard {
	s, err := f.hosts[2].storage.Store.Shard(shard)
	require.NoError(f.t, err)
	return s
}

func (f switchFleet) list(shard uint64) (*store.Snapshot, lifecycle.Swap) {
	marks, _ := f.hosts[1].LogMarks(shard)
	listed, index, anchor, err := f.hosts[1].Listing(within(f.t, patience), shard, marks.Commit)
	require.NoError(f.t, err)
	return listed, lifecycle.Swap{Key: datadir.ReplicaKey{Shard: shard}, Index: index, Anchor: anchor}
}

// fetch stages the state of host 1 at host 2: all of it, or the difference.
func (f switchFleet) fetch(shard uint64, whole bool) lifecycle.Swap {
	listed, s := f.list(shard)
	s.Whole = whole
	return f.stage(listed, s)
}

func (f switchFleet) stage(listed *store.Snapshot, s lifecycle.Swap) lifecycle.Swap {
	defer listed.Close()
	f.awaitRuns(s.Key.Shard, 2)
	id, _ := f.hosts[2].SelfReplica(s.Key.Shard)
	shard := f.stored(s.Key.Shard)
	require.NoError(f.t, shard.DropStage())
	stage, err := shard.Stage()
	require.NoError(f.t, err)
	s.Key.Replica, s.Stage = uint64(id), stage
	own, b := shard.Snapshot(), stage.NewBatch()
	require.NoError(f.t, listed.Each(func(key, value []byte) error {
		had, found, err := own.Get(key)
		if s.Whole || !found || !bytes.Equal(had, value) {
			b.Set(key, value)
		}
		return err
	}))
	require.NoError(f.t, own.Each(func(key, _ []byte) error {
		_, found, err := listed.Get(key)
		if !found {
			s.Drop = append(s.Drop, store.Range{Lower: slices.Clone(key), Upper: append(slices.Clone(key), 0)})
		}
		return err
	}))
	meta, _, err := queue.PositionOf(own)
	s.Base = uint64(meta.Applied)
	require.NoError(f.t, errors.Join(err, own.Close(), stage.Commit(b)))
	stage.Sync()
	return s
}

func (f switchFleet) try(s lifecycle.Swap) error {
	_, err := f.hosts[2].runner.Swap(within(f.t, patience), s)
	return err
}

// spoil removes the last key of the state at host 2, which must rest.
func (f switchFleet) spoil(shard uint64) {
	s := f.stored(shard)
	it, err := s.NewIter(nil, nil)
	require.NoError(f.t, err)
	require.True(f.t, it.Last())
	b := s.NewBatch()
	b.Delete(it.Key())
	require.NoError(f.t, errors.Join(it.Close(), s.Commit(b)))
}

// lead gives host 2 the lead, and publishes there.
func (f switchFleet) lead(shard uint64) {
	f.t.Helper()
	h := f.hosts[2]
	id, _ := h.SelfReplica(shard)
	eventually(f.t, "the switched replica leads", func() bool {
		return h.TransferLeader(within(f.t, 50*time.Millisecond), shard, id) == nil
	})
	f.enqueue(h, shard)
}

// renew replaces the replica at host 2 by a new member that the log does not reach.
func (f switchFleet) renew(shard uint64) {
	had, _ := f.hosts[2].SelfReplica(shard)
	eventually(f.t, "the rebuild begins", func() bool {
		return f.hosts[1].Rebuild(within(f.t, patience), shard, 2) == nil
	})
	eventually(f.t, "the new member runs", func() bool { id, _ := f.hosts[2].SelfReplica(shard); return id > had })
}

// The switched replica's record has no file. The replica leads with that record, serves a witness and a full follower
// that the log does not reach, and replaces the record by a cut.
func TestSwitchedReplicaServesOthers(t *testing.T) {
	for name, full := range map[string]int{"witness": 2, "full follower": 3} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := startSwitchFleet(t, full, 3-full)
			shard := f.newShards(1, uint32(full), uint32(3-full))[0]
			f.stop(3)
			f.cut(shard, 2)
			f.enqueue(f.hosts[1], shard)
			f.stop(2)
			listed, s := f.list(shard) // without a quorum
			s.Whole = true
			f.start(2)
			s = f.stage(listed, s)
			f.stop(1)
			require.NoError(t, f.try(s))
			record, err := f.hosts[2].engine.RaftLog().GetSnapshot(shard, s.Key.Replica)
			require.NoError(t, err)
			require.Empty(t, record.Filepath)

			f.streams.Store(true)
			f.start(3)
			f.cut(shard, 2) // commits only with host 3
			if full == 3 {
				f.equal(shard, 2, 3)
			}
		})
	}
}

func TestSwitchOfAMemberBornNonVoting(t *testing.T) {
	fleettest.Run(t, testSwitchOfAMemberBornNonVoting)
}

func testSwitchOfAMemberBornNonVoting(t *testing.T) {
	f := startSwitchFleet(t, 2, 1)
	shard := f.newShards(1, 2, 1)[0]
	f.cut(shard, 1)
	had, _ := f.hosts[2].SelfReplica(shard)
	listed, early := f.list(shard)
	f.renew(shard)
	require.NoError(t, f.try(f.stage(listed, early)), "the anchor is older than the member")
	f.rebuilt(shard, 2, had)
	f.awaitEqual(shard, 2)

	late := f.fetch(shard, true)
	a, err := lifecycle.DecodeAnchor(late.Anchor)
	require.NoError(t, err)
	require.Greater(t, a.Members.ConfigChangeId, late.Index, "only config changes follow the state")
	require.Equal(t, map[uint64]bool{uint64(had): true}, a.Members.Removed)
	require.Equal(t, Target(2), a.Members.Addresses[late.Key.Replica])
	require.NoError(t, f.try(late))
	require.NoError(t, f.try(f.fetch(shard, false)), "the own record is above the state, with no command between")
	f.lead(shard)
	f.awaitEqual(shard, 2)

	first := func() uint64 {
		log, err := nodeHostOf(f.hosts[1]).GetLogReader(shard)
		require.NoError(t, err)
		first, _ := log.GetRange()
		return first
	}
	before := first()
	eventually(t, "the lister has a new record", func() bool {
		f.hosts[1].engine.SnapshotWithoutCompaction(t.Context(), shard)
		f.enqueue(f.hosts[1], shard)
		marks, _ := f.hosts[1].LogMarks(shard)
		return marks.Snapshot > a.Index
	})
	require.Equal(t, before, first())
	record, err := f.hosts[1].engine.RaftLog().GetSnapshot(shard, f.replicaOn(shard, 1))
	require.NoError(t, err)
	require.Equal(t, lifecycle.Anchor{Members: record.Membership}.Encode(), lifecycle.Anchor{Members: a.Members}.Encode())
	_, _, _, err = f.hosts[1].Listing(within(t, 50*time.Millisecond), shard, 1<<40)
	require.Equal(t, code.DeadlineExceeded, f.refusedCode(err))
	_, _, _, err = f.hosts[3].Listing(t.Context(), shard, 0)
	require.Equal(t, code.NotReplica, f.refusedCode(err))
}

func TestRefusedSwitchChangesNothing(t *testing.T) {
	fleettest.Run(t, testRefusedSwitchChangesNothing)
}

func testRefusedSwitchChangesNothing(t *testing.T) {
	f := startSwitchFleet(t, 2, 1)
	shard, h := f.newShards(1, 2, 1)[0], f.hosts[2]
	forge := func(change func(*lifecycle.Swap, *lifecycle.Anchor)) func(*lifecycle.Swap) {
		return func(s *lifecycle.Swap) {
			a, err := lifecycle.DecodeAnchor(s.Anchor)
			require.NoError(t, err)
			change(s, &a)
			s.Anchor = a.Encode()
		}
	}
	drop := func(lifecycle.SwapStep) { require.NoError(t, f.stored(shard).DropStage()) }
	for _, c := range []struct {
		says         string
		stale, stops bool
		change       func(*lifecycle.Swap)
	}{
		{"it has applied", true, false, func(*lifecycle.Swap) { f.enqueue(h, shard) }},
		{"snapshot record", true, false, func(*lifecycle.Swap) { f.cut(shard, 2) }},
		{"not live", true, false, func(*lifecycle.Swap) { drop("") }},
		{"not live", true, true, func(s *lifecycle.Swap) { s.After = drop }},
		{"checksum", false, false, func(s *lifecycle.Swap) { s.Anchor[20]++ }},
		{"anchor is of shard", false, false, forge(func(_ *lifecycle.Swap, a *lifecycle.Anchor) { a.Shard++ })},
		{"staged state", false, false, forge(func(s *lifecycle.Swap, a *lifecycle.Anchor) { s.Index++; a.Applied++; a.Index++ })},
		{"no place", false, false, forge(func(s *lifecycle.Swap, a *lifecycle.Anchor) {
			delete(a.Members.Addresses, s.Key.Replica)
		})},
		{"anchor's term", false, true, forge(func(_ *lifecycle.Swap, a *lifecycle.Anchor) { a.Index, a.Term = a.Applied, 1<<20 })},
	} {
		f.enqueue(h, shard)
		f.awaitEqual(shard, 2)
		s := f.fetch(shard, false)
		s.Placed = func() { t.Errorf("%s: the state was placed", c.says) }
		c.change(&s)
		ran, _ := h.Reader(shard)
		_, err := h.runner.Swap(t.Context(), s)
		runs, _ := h.Reader(shard)
		require.ErrorContains(t, err, c.says)
		require.Equal(t, c.stale, errors.Is(err, lifecycle.ErrStaleFetch), c.says)
		require.Equal(t, c.stops, runs != ran, c.says)
		f.awaitEqual(shard, 2)
	}
	s := f.fetch(shard, false)
	f.disks.small.Store(2)
	require.ErrorAs(t, f.try(s), new(*diskspace.LackError))
	f.disks.small.Store(0)
	require.NoError(t, f.try(s))
}

func TestSwitchBesideTheHostsOtherWork(t *testing.T) {
	fleettest.Run(t, testSwitchBesideTheHostsOtherWork)
}

func testSwitchBesideTheHostsOtherWork(t *testing.T) {
	f := startSwitchFleet(t, 2, 1)
	shards, h := f.newShards(2, 2, 1), f.hosts[2]
	shard := shards[0]
	at := func(want lifecycle.SwapStep, do func()) func(lifecycle.SwapStep) {
		return func(step lifecycle.SwapStep) {
			if step == want {
				do()
			}
		}
	}

	// The reconcile loop wants to start the stopped replica, and publishers go on.
	publisher := f.publish(shard, f.hosts[1])
	s, started := f.fetch(shard, true), make(chan error, 1)
	p, _ := h.roster.Placement(shard)
	r, _ := p.OnHost(2)
	s.After = at(lifecycle.SwapStopped, func() { go func() { started <- h.runner.Start(p, r) }() })
	stopped, err := h.runner.Swap(t.Context(), s)
	require.NoError(t, errors.Join(err, <-started))
	t.Logf("the replica was stopped for %v", stopped)
	publisher.end()
	f.awaitEqual(shard, 2)

	// A trouble has stopped the replica for good.
	s = f.fetch(shard, true)
	h.failures.Poison(shard, queue.ErrDamaged)
	eventually(t, "the replica is stopped", func() bool { _, runs := h.SelfReplica(shard); return !runs })
	f.spoil(shard)
	s.Placed = func() { h.failures.Forget(shard) }
	require.NoError(t, f.try(s))
	f.awaitEqual(shard, 2)

	// A stream has begun, whose directory the engine's start removes.
	receive := h.transport.Receiver.Chunks(func(raftpb.Chunk) bool { return true })
	chunk := raftpb.Chunk{ShardID: shard, ReplicaID: s.Key.Replica, From: 1, Index: 99, ChunkCount: 9, FileSize: 1}
	s = f.fetch(shard, true)
	require.True(t, receive(chunk))
	require.NoError(t, f.try(s))
	chunk.ChunkId++
	require.False(t, receive(chunk))

	// The queue is deleted.
	s = f.fetch(shard, true)
	s.After = at(lifecycle.SwapCommitted, func() {
		err := f.hosts[1].DeleteQueue(within(t, patience), catalog.DeleteQueue{OperationID: 99, Name: "a"})
		require.NoError(t, err)
		eventually(t, "the deletion is known", func() bool { p, _ := h.roster.Placement(shard); return p.Deleted })
	})
	require.Equal(t, code.NotReplica, f.refusedCode(f.try(s)))
	eventually(t, "the replica is removed", func() bool {
		return h.storage.Journal.Get(s.Key).Removed || h.Catalog().Forgotten(shard)
	})
	left, err := h.storage.Store.Shards()
	require.NoError(t, err)
	require.Equal(t, shards[1:], left)
	_, logged := h.engine.RaftLog().Marks(shard, s.Key.Replica)
	require.False(t, logged)

	// The host closes.
	f.spoil(shards[1])
	s = f.fetch(shards[1], true)
	closed := make(chan error, 1)
	s.After = at(lifecycle.SwapHasTerm, func() {
		go func() { closed <- h.Close() }()
		<-h.tasks.Context().Done()
	})
	_, err = h.runner.Swap(context.Background(), s)
	require.Equal(t, code.ShuttingDown, f.refusedCode(err))
	require.NoError(t, <-closed)
	f.stop(2)
	f.start(2)
	f.awaitEqual(shards[1], 2)
}
