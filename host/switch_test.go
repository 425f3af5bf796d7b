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
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/internal/fleettest"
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
		h.runner.shardLock(shard).Lock()
		defer h.runner.shardLock(shard).Unlock()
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
	log, err := h.engine.nodeHost.GetLogReader(shard)
	require.NoError(f.t, err)
	ctx := within(f.t, patience)
	for first := uint64(0); first <= marks.Last; first, _ = log.GetRange() {
		require.NoError(f.t, ctx.Err(), "the log is not cut: %v", err)
		f.enqueue(h, shard)
		_, err = h.engine.nodeHost.SyncRequestSnapshot(ctx, shard,
			dragonboat.SnapshotOption{OverrideCompactionOverhead: true})
	}
}

func (f switchFleet) stored(shard uint64) *store.Shard {
	s, err := f.hosts[2].storage.states.store.Shard(shard)
	require.NoError(f.t, err)
	return s
}

func (f switchFleet) list(shard uint64) (*store.Snapshot, stateSwitch) {
	marks, _ := f.hosts[1].LogMarks(shard)
	listed, index, anchor, err := f.hosts[1].Listing(within(f.t, patience), shard, marks.Commit)
	require.NoError(f.t, err)
	return listed, stateSwitch{key: replicaKey{Shard: shard}, index: index, anchor: anchor}
}

// fetch stages the state of host 1 at host 2: all of it, or the difference.
func (f switchFleet) fetch(shard uint64, whole bool) stateSwitch {
	listed, s := f.list(shard)
	s.whole = whole
	return f.stage(listed, s)
}

func (f switchFleet) stage(listed *store.Snapshot, s stateSwitch) stateSwitch {
	defer listed.Close()
	f.awaitRuns(s.key.Shard, 2)
	id, _ := f.hosts[2].SelfReplica(s.key.Shard)
	shard := f.stored(s.key.Shard)
	require.NoError(f.t, shard.DropStage())
	stage, err := shard.Stage()
	require.NoError(f.t, err)
	s.key.Replica, s.stage = uint64(id), stage
	own, b := shard.Snapshot(), stage.NewBatch()
	require.NoError(f.t, listed.Each(func(key, value []byte) error {
		had, found, err := own.Get(key)
		if s.whole || !found || !bytes.Equal(had, value) {
			b.Set(key, value)
		}
		return err
	}))
	require.NoError(f.t, own.Each(func(key, _ []byte) error {
		_, found, err := listed.Get(key)
		if !found {
			s.drop = append(s.drop, store.Range{Lower: slices.Clone(key), Upper: append(slices.Clone(key), 0)})
		}
		return err
	}))
	s.base, err = takeApplied(own)
	require.NoError(f.t, errors.Join(err, stage.Commit(b)))
	stage.Sync()
	return s
}

func (f switchFleet) try(s stateSwitch) error {
	_, err := f.hosts[2].runner.switchState(within(f.t, patience), s)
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
			s.whole = true
			f.start(2)
			s = f.stage(listed, s)
			f.stop(1)
			require.NoError(t, f.try(s))
			record, err := f.hosts[2].engine.raftLog.Load().GetSnapshot(shard, s.key.Replica)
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
	a, err := decodeAnchor(late.anchor)
	require.NoError(t, err)
	require.Greater(t, a.members.ConfigChangeId, late.index, "only config changes follow the state")
	require.Equal(t, map[uint64]bool{uint64(had): true}, a.members.Removed)
	require.Equal(t, Target(2), a.members.Addresses[late.key.Replica])
	require.NoError(t, f.try(late))
	require.NoError(t, f.try(f.fetch(shard, false)), "the own record is above the state, with no command between")
	f.lead(shard)
	f.awaitEqual(shard, 2)

	first := func() uint64 {
		log, err := f.hosts[1].engine.nodeHost.GetLogReader(shard)
		require.NoError(t, err)
		first, _ := log.GetRange()
		return first
	}
	before := first()
	eventually(t, "the lister has a new record", func() bool {
		f.hosts[1].engine.recordWithoutCut(t.Context(), shard)
		f.enqueue(f.hosts[1], shard)
		marks, _ := f.hosts[1].LogMarks(shard)
		return marks.Snapshot > a.index
	})
	require.Equal(t, before, first())
	record, err := f.hosts[1].engine.raftLog.Load().GetSnapshot(shard, f.replicaOn(shard, 1))
	require.NoError(t, err)
	require.Equal(t, anchor{members: record.Membership}.encode(), anchor{members: a.members}.encode())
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
	forge := func(change func(*stateSwitch, *anchor)) func(*stateSwitch) {
		return func(s *stateSwitch) {
			a, err := decodeAnchor(s.anchor)
			require.NoError(t, err)
			change(s, &a)
			s.anchor = a.encode()
		}
	}
	drop := func(switchStep) { require.NoError(t, f.stored(shard).DropStage()) }
	for _, c := range []struct {
		says         string
		stale, stops bool
		change       func(*stateSwitch)
	}{
		{"it has applied", true, false, func(*stateSwitch) { f.enqueue(h, shard) }},
		{"snapshot record", true, false, func(*stateSwitch) { f.cut(shard, 2) }},
		{"not live", true, false, func(*stateSwitch) { drop("") }},
		{"not live", true, true, func(s *stateSwitch) { s.after = drop }},
		{"checksum", false, false, func(s *stateSwitch) { s.anchor[20]++ }},
		{"anchor is of shard", false, false, forge(func(_ *stateSwitch, a *anchor) { a.shard++ })},
		{"staged state", false, false, forge(func(s *stateSwitch, a *anchor) { s.index++; a.applied++; a.index++ })},
		{"no place", false, false, forge(func(s *stateSwitch, a *anchor) {
			delete(a.members.Addresses, s.key.Replica)
		})},
		{"anchor's term", false, true, forge(func(_ *stateSwitch, a *anchor) { a.index, a.term = a.applied, 1<<20 })},
	} {
		f.enqueue(h, shard)
		f.awaitEqual(shard, 2)
		s := f.fetch(shard, false)
		s.placed = func() { t.Errorf("%s: the state was placed", c.says) }
		c.change(&s)
		ran, _ := h.Reader(shard)
		_, err := h.runner.switchState(t.Context(), s)
		runs, _ := h.Reader(shard)
		require.ErrorContains(t, err, c.says)
		require.Equal(t, c.stale, errors.Is(err, errStaleFetch), c.says)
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
	at := func(want switchStep, do func()) func(switchStep) {
		return func(step switchStep) {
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
	s.after = at(switchStopped, func() { go func() { started <- h.runner.start(p, r) }() })
	stopped, err := h.runner.switchState(t.Context(), s)
	require.NoError(t, errors.Join(err, <-started))
	t.Logf("the replica was stopped for %v", stopped)
	publisher.end()
	f.awaitEqual(shard, 2)

	// A trouble has stopped the replica for good.
	s = f.fetch(shard, true)
	h.troubles.stuck(shard, &trouble{err: queue.ErrDamaged, forGood: true})
	eventually(t, "the replica is stopped", func() bool { _, runs := h.SelfReplica(shard); return !runs })
	f.spoil(shard)
	s.placed = func() { h.troubles.forget(shard) }
	require.NoError(t, f.try(s))
	f.awaitEqual(shard, 2)

	// A stream has begun, whose directory the engine's start removes.
	receive := h.transports.inbound.chunks(func(raftpb.Chunk) bool { return true })
	chunk := raftpb.Chunk{ShardID: shard, ReplicaID: s.key.Replica, From: 1, Index: 99, ChunkCount: 9, FileSize: 1}
	s = f.fetch(shard, true)
	require.True(t, receive(chunk))
	require.NoError(t, f.try(s))
	chunk.ChunkId++
	require.False(t, receive(chunk))

	// The queue is deleted.
	s = f.fetch(shard, true)
	s.after = at(switchCommitted, func() {
		err := f.hosts[1].DeleteQueue(within(t, patience), catalog.DeleteQueue{OperationID: 99, Name: "a"})
		require.NoError(t, err)
		eventually(t, "the deletion is known", func() bool { p, _ := h.roster.Placement(shard); return p.Deleted })
	})
	require.Equal(t, code.NotReplica, f.refusedCode(f.try(s)))
	eventually(t, "the replica is removed", func() bool {
		return h.storage.journal.Get(s.key).Removed || h.Catalog().Forgotten(shard)
	})
	left, err := h.storage.states.store.Shards()
	require.NoError(t, err)
	require.Equal(t, shards[1:], left)
	_, logged := h.engine.raftLog.Load().Marks(shard, s.key.Replica)
	require.False(t, logged)

	// The host closes.
	f.spoil(shards[1])
	s = f.fetch(shards[1], true)
	closed := make(chan error, 1)
	s.after = at(switchHasTerm, func() {
		go func() { closed <- h.Close() }()
		<-h.tasks.Context().Done()
	})
	_, err = h.runner.switchState(context.Background(), s)
	require.Equal(t, code.ShuttingDown, f.refusedCode(err))
	require.NoError(t, <-closed)
	f.stop(2)
	f.start(2)
	f.awaitEqual(shards[1], 2)
}
