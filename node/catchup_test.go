package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

const (
	shortLog     = 40
	fleetBacklog = 6 << 20
)

// catchUpCase has a short log, and a backlog that group "unread" keeps.
type catchUpCase struct {
	*faultFleet
	producer uint64
	noise    *rand.ChaCha8
	// A fetch of host pausing stops before its switch, and sets paused. A fetch of host failing fails.
	pausing, failing atomic.Uint64
	paused           atomic.Bool
	proofs           *roundTrap
}

type steeredFetcher struct {
	host.Fetcher
	f  *catchUpCase
	id uint64
}

func (s steeredFetcher) Fetch(ctx context.Context, o host.FetchOrder) (host.Fetched, error) {
	got, err := s.Fetcher.Fetch(ctx, o)
	for step := uint64(0); err == nil && s.f.pausing.Load() == s.id; step, err = step+1, ctx.Err() {
		s.f.paused.Store(true)
		o.Progress(peer.FetchProgress{Phase: "building", Steps: step})
		ctxtime.Sleep(ctx, 10*time.Millisecond)
	}
	if s.f.failing.Load() == s.id {
		err = errors.New("no source is left")
	}
	return got, err
}

func openCatchUpCase(t *testing.T, full int, adjust func(*host.Config)) *catchUpCase {
	f := &catchUpCase{producer: 100, noise: rand.NewChaCha8([32]byte{}),
		proofs: &roundTrap{text: `"op":"conclude`, reached: make(chan struct{}), release: make(chan struct{})}}
	f.faultFleet = openComparedFleet(t, layoutOf{full: full, adjust: func(c *host.Config) {
		c.SnapshotEntries, c.MinFetchBytes, c.Faults = shortLog, 1<<20, trappedFaults{c.Faults, f.proofs}
		if c.Fetcher = (steeredFetcher{c.Fetcher, f, c.HostID}); adjust != nil {
			adjust(c)
		}
	}})
	f.atSomeHost("group unread", func(ctx context.Context, n *Node) error {
		_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "unread", OperationID: 2})
		return err
	})
	f.fill()
	f.settle()
	return f
}

// fill publishes a backlog with keys, dedup ids, delays and times to live.
func (f *catchUpCase) fill() {
	random, later := rand.New(f.noise), queue.Stamp(time.Now().Add(time.Hour).UnixMilli())
	for range fleetBacklog >> 19 {
		batch := make([]queue.Message, 128)
		for i := range batch {
			m := &batch[i]
			m.Body = make([]byte, 4096)
			_, _ = f.noise.Read(m.Body)
			switch random.IntN(8) {
			case 0:
				m.Key = m.Body[:1]
			case 1:
				m.DedupID = m.Body[:16]
			case 2:
				m.VisibleAt = later + queue.Stamp(random.IntN(1e6))
			case 3:
				m.ExpiresAt = later + queue.Stamp(random.IntN(1e6))
			}
		}
		f.producer++
		f.publishBatch(f.producer, batch)
	}
}

// startLoad publishes and consumes behind the backlog.
func (f *catchUpCase) startLoad() *traffic {
	f.atSomeHost("group g", func(ctx context.Context, n *Node) error {
		_, err := n.CreateGroup(ctx,
			api.CreateGroup{Queue: "q", Name: "g", Start: queue.Start{Kind: queue.StartLatest}, OperationID: 1})
		return err
	})
	return startTraffic(f.faultFleet, "g")
}

// pass commits entries that need no second data copy.
func (f *catchUpCase) pass(entries int) {
	for range entries {
		f.atSomeHost("an entry", func(ctx context.Context, _ *Node) error {
			_, err := auditHost{f.awaitLeader(nil)}.Propose(ctx, f.shard, 0)
			return err
		})
	}
}

func (f *catchUpCase) holders() []*Node {
	return slices.DeleteFunc(f.full(), func(n *Node) bool {
		p, _ := n.member.View().Placement(f.shard)
		r, ok := p.OnHost(n.id)
		return !ok || r.State.Gone()
	})
}

func (f *catchUpCase) marks(n *Node) host.LogMarks {
	marks, _ := n.raft.LogMarks(f.shard)
	return marks
}

func (f *catchUpCase) someFollower() *Node {
	leader := f.awaitLeader(nil)
	return slices.DeleteFunc(f.holders(), func(n *Node) bool { return n == leader })[0]
}

// leaveBehind stops a host until no log reaches its replica, and returns the host's id.
func (f *catchUpCase) leaveBehind(n *Node) uint64 {
	f.stop(int(n.id - 1))
	f.pass(1)
	last := f.marks(f.awaitLeader(nil)).Last
	f.eventually("the logs are cut twice", func() bool {
		f.pass(10)
		return !slices.ContainsFunc(f.holders(), func(n *Node) bool { return f.marks(n).Snapshot < last+2*shortLog })
	})
	f.pass(2)
	return n.id
}

func (f *catchUpCase) bringBack(id uint64) *Node {
	f.start(int(id - 1))
	return f.nodes[id-1]
}

// settle waits until every replica has what was committed before, and serves.
func (f *catchUpCase) settle() {
	f.Helper()
	f.pass(1)
	applied := f.stateOn(f.awaitLeader(nil)).Meta().Applied
	f.eventually("every replica has caught up", func() bool {
		return !slices.ContainsFunc(f.holders(), func(n *Node) bool {
			r, ok := n.member.ServingReader(f.shard)
			return !ok || r.Meta().Applied < applied || len(n.catchUps())+len(n.member.View().Moves()) > 0
		})
	})
}

func (f *catchUpCase) streamed() (bytes uint64) {
	for _, n := range f.full() {
		bytes += n.raft.CatchUpStats().StreamedBytes
	}
	return bytes
}

func (f *catchUpCase) lead(n *Node) {
	f.atSomeHost("another leader", func(ctx context.Context, at *Node) error { return at.MoveLeader(ctx, f.shard, n.id) })
}

func (f *catchUpCase) requireFetched(n *Node) {
	f.Helper()
	f.settle()
	require.Positive(f, n.raft.CatchUpStats().Fetched)
	require.Zero(f, f.streamed())
	f.requireEqual()
}

// awaitEvent returns the details of a host's first event of a name.
func (f *faultFleet) awaitEvent(n *Node, name string) map[string]string {
	f.Helper()
	var found []event.Event
	f.eventually("event "+name, func() bool {
		found, _ = n.events.Since(0, 100, func(e *event.Event) bool { return e.Name == name && e.Shard == f.shard })
		return len(found) > 0
	})
	return found[0].Details
}

func (f *catchUpCase) requireFetchedLittle(n *Node) {
	var fetched int
	_, err := fmt.Sscan(f.awaitEvent(n, "catch-up-switched")["fetched_bytes"], &fetched)
	require.NoError(f, err)
	require.Less(f, fetched, fleetBacklog/4)
}

// replaced says whether a host's replica runs on another state than its first.
func (f *faultFleet) replaced(n *Node) bool {
	m, runs := auditHost{n}.machine(f.shard)
	return runs && m.Shard().Incarnation() > 1
}

// awaitHealed waits until a replica serves again after a heal, under its old id.
func (f *faultFleet) awaitHealed(n *Node, id queue.ReplicaID) {
	f.Helper()
	f.eventually("the heal has ended", func() bool {
		return f.replaced(n) && n.raft.Standing(f.shard, id) == host.Standing{} &&
			!slices.ContainsFunc(f.full(), func(at *Node) bool { return len(at.catchUps()) > 0 })
	})
	p, _ := n.member.View().Placement(f.shard)
	require.Len(f, p.Replicas, len(f.nodes), "a heal changes no membership")
}

func TestVoterFetchesWhatItLacks(t *testing.T) {
	for _, full := range []int{2, 3} {
		fleettest.Case(t, fmt.Sprint(full, " full hosts"), func(t *testing.T) {
			f := openCatchUpCase(t, full, nil)
			load := f.startLoad()
			n := f.bringBack(f.leaveBehind(f.someFollower()))
			f.requireFetched(n)
			f.requireFetchedLittle(n)
			f.lead(n)
			load.goesOn()
			load.end()
		})
	}
}

func TestFetchNeedsNoQuorum(t *testing.T) { fleettest.Run(t, testFetchNeedsNoQuorum) }

func testFetchNeedsNoQuorum(t *testing.T) {
	f := openCatchUpCase(t, 2, nil)
	away := f.leaveBehind(f.someFollower())
	f.stop(2)
	f.requireFetched(f.bringBack(away))
}

func TestNewMemberFetchesThoughTheLogIsWhole(t *testing.T) {
	fleettest.Run(t, testNewMemberFetchesThoughTheLogIsWhole)
}

func testNewMemberFetchesThoughTheLogIsWhole(t *testing.T) {
	f := openCatchUpCase(t, 3, func(c *host.Config) { c.SnapshotEntries = 1e6 })
	load := f.startLoad()
	n := f.rebuildFollower()
	f.requireFetched(n)
	f.lead(n)
	load.goesOn()
	load.end()
}

func TestHoldOutlivesManyCutsAndTheLeader(t *testing.T) {
	fleettest.Run(t, testHoldOutlivesManyCutsAndTheLeader)
}

func testHoldOutlivesManyCutsAndTheLeader(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	load := f.startLoad()
	f.pausing.Store(f.leaveBehind(f.someFollower()))
	next := f.someFollower()
	n := f.bringBack(f.pausing.Load())
	f.eventually("both sources hold their logs", func() bool {
		return f.paused.Load() && next.raft.CatchUpStats().Holds > 0
	})
	f.pass(10 * shortLog)
	held := f.marks(next).Snapshot
	f.lead(next)
	f.pass(10 * shortLog)
	require.Equal(t, held, f.marks(next).Snapshot)
	f.pausing.Store(0)
	f.requireFetched(n)
	f.eventually("the log is cut again", func() bool { return f.marks(next).Snapshot > held })
	load.end()
}

func TestMembershipChangesDuringAFetch(t *testing.T) {
	fleettest.Run(t, testMembershipChangesDuringAFetch)
}

func testMembershipChangesDuringAFetch(t *testing.T) {
	f := openCatchUpCase(t, 4, nil)
	require.Len(t, f.holders(), 3)
	f.pausing.Store(f.leaveBehind(f.someFollower()))
	leaving := f.someFollower()
	n := f.bringBack(f.pausing.Load())
	f.eventually("the fetch waits for its switch", f.paused.Load)
	f.atSomeHost("a drain", func(ctx context.Context, at *Node) error { return at.DrainHost(ctx, leaving.id, false) })
	f.eventually("the replica has moved", func() bool { return !slices.Contains(f.holders(), leaving) })
	f.pausing.Store(0)
	f.settle()
	f.awaitEvent(n, "catch-up-proven")
	f.lead(n)
	f.fill()
	require.Zero(t, f.streamed())
}

func TestMoveKeepsTheOldReplicaUntilTheProof(t *testing.T) {
	fleettest.Run(t, testMoveKeepsTheOldReplicaUntilTheProof)
}

func testMoveKeepsTheOldReplicaUntilTheProof(t *testing.T) {
	f := openCatchUpCase(t, 4, nil)
	leaving := f.someFollower()
	f.proofs.armed.Store(true)
	f.atSomeHost("a drain", func(ctx context.Context, at *Node) error { return at.DrainHost(ctx, leaving.id, false) })
	f.eventually("the new replica votes, and its verdict is on the way", func() bool {
		return isDone(f.proofs.reached) && leaving.member.View().Leaves(f.shard, f.replicaID(leaving))
	})
	f.pass(5 * shortLog)
	require.Contains(t, f.holders(), leaving)
	require.True(t, leaving.raft.Stays(f.shard, f.replicaID(leaving)))
	close(f.proofs.release)
	f.eventually("the replica has moved", func() bool { return !slices.Contains(f.holders(), leaving) })
}

func TestUnprovenReplicaServesOnlyAlone(t *testing.T) {
	fleettest.Run(t, testUnprovenReplicaServesOnlyAlone)
}

func testUnprovenReplicaServesOnlyAlone(t *testing.T) {
	f := openCatchUpCase(t, 2, nil)
	f.proofs.text = `"op":"digest`
	f.proofs.armed.Store(true)
	n := f.bringBack(f.leaveBehind(f.someFollower()))
	other := f.nodes[2-n.id]
	f.awaitEvent(n, "catch-up-switched")
	f.stop(int(n.id - 1))
	n = f.bringBack(n.id)
	f.fill() // the replica counts as a data copy
	f.eventually("the replica is withheld after its restart", func() bool {
		return n.member.Local(f.shard) == nil && !n.raft.IsSource(f.shard) && other.member.Withholds(n.id, f.shard)
	})
	f.sameState()

	f.leaveBehind(other)
	f.atSomeHost("the only full replica delivers", func(ctx context.Context, n *Node) error {
		_, _, err := n.Receive(ctx, api.Receive{Queue: "q", Group: "unread", Max: 1, MaxBytes: 1 << 20})
		return err
	})
	require.True(t, n.raft.Standing(f.shard, f.replicaID(n)).Unproven)
	close(f.proofs.release)
	f.requireFetched(f.bringBack(other.id))
}

func TestProofFindsAWrongRecordThatWasReused(t *testing.T) {
	fleettest.Run(t, testProofFindsAWrongRecordThatWasReused)
}

func testProofFindsAWrongRecordThatWasReused(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	load, n := f.startLoad(), f.someFollower()
	f.alter(n, f.inPlace(n), forgePair)
	n = f.bringBack(f.leaveBehind(n))
	f.awaitHealed(n, f.replicaID(n))
	f.requireEqual()
	load.end()
}

// inPlace returns the address of a message that is not parked.
func (f *catchUpCase) inPlace(n *Node) uint64 {
	for a := uint64(1); ; a++ {
		_, found, err := f.stateOn(n).Shard().Get([]byte{2, 0, 0, 0, 0, 0, 0, 0, byte(a)})
		if require.NoError(f, err); found {
			return a
		}
	}
}

func TestHealMovesOnlyWhatDiffers(t *testing.T) { fleettest.Run(t, testHealMovesOnlyWhatDiffers) }

func testHealMovesOnlyWhatDiffers(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	load, n := f.startLoad(), f.someFollower()
	f.alter(n, f.inPlace(n), forgePair)
	require.Equal(t, swarm.VerdictDivergent, f.verdict().Verdict)
	f.awaitHealed(n, f.replicaID(n))
	f.requireFetchedLittle(n)
	f.requireEqual()
	load.end()
}

func TestFailedHealFallsBackToARebuildAndAStream(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	fleettest.Run(t, testFailedHealFallsBackToARebuildAndAStream)
}

func testFailedHealFallsBackToARebuildAndAStream(t *testing.T) {
	f := openCatchUpCase(t, 2, nil)
	load, n := f.startLoad(), f.someFollower()
	old := f.replicaID(n)
	f.failing.Store(n.id)
	f.alter(n, f.inPlace(n), garblePair)
	require.Equal(t, swarm.VerdictDivergent, f.verdict().Verdict)
	f.awaitSuccessor(n, old)
	f.settle()
	require.Contains(t, f.awaitEvent(n, "catch-up-given-up")["error"], "no source is left")
	require.Greater(t, f.streamed(), uint64(fleetBacklog))
	f.requireEqual()
	load.end()
}

func TestStreamEndsAFetch(t *testing.T) { fleettest.Run(t, testStreamEndsAFetch) }

func testStreamEndsAFetch(t *testing.T) {
	f := openCatchUpCase(t, 3, func(c *host.Config) {
		if c.HostID == 1 {
			c.Fetcher = nil
		}
	})
	f.lead(f.nodes[1])
	f.pausing.Store(f.leaveBehind(f.nodes[2]))
	n := f.bringBack(3)
	f.eventually("the fetch waits for its switch", f.paused.Load)
	f.pass(3 * shortLog)
	f.eventually("the leader that cannot fetch streams", func() bool {
		f.lead(f.nodes[0])
		return f.streamed() > fleetBacklog
	})
	f.settle()
	require.Zero(t, n.raft.CatchUpStats().Fetched)
	f.requireEqual()
}

func TestFetchWaitsForRoom(t *testing.T) { fleettest.Run(t, testFetchWaitsForRoom) }

func testFetchWaitsForRoom(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	away := f.leaveBehind(f.someFollower())
	f.fill()
	f.configs[away-1].LowSpaceBytes = 1 << 62
	n := f.bringBack(away)
	f.awaitEvent(n, "no-room")
	f.eventually("the leader shows why, and holds no log", func() bool {
		leader := f.awaitLeader(nil)
		rows := leader.catchUps()
		return len(rows) == 1 && rows[0].Phase == peer.PhaseWaiting && rows[0].Reason != "" &&
			leader.raft.CatchUpStats().Holds == 0
	})
	f.stop(int(away - 1))
	f.configs[away-1].LowSpaceBytes = 0
	f.requireFetched(f.bringBack(away))
}

func TestHealWaitsForRoom(t *testing.T) { fleettest.Run(t, testHealWaitsForRoom) }

func testHealWaitsForRoom(t *testing.T) {
	f := openCatchUpCase(t, 3, nil)
	f.stop(2)
	f.configs[2].LowSpaceBytes = 1 << 62
	n := f.bringBack(3)
	f.settle()
	id := f.replicaID(n)
	f.alter(n, f.inPlace(n), forgePair)
	require.Equal(t, swarm.VerdictDivergent, f.verdict().Verdict)
	f.awaitEvent(n, "catch-up-given-up")
	f.pass(shortLog / 8)
	require.True(t, n.raft.Standing(f.shard, id).Quarantined, "no heal and no rebuild without room")
	f.stop(2)
	f.configs[2].LowSpaceBytes = 0
	f.bringBack(3)
	f.settle()
	f.requireEqual()
}

func TestDeletedQueueEndsItsFetch(t *testing.T) { fleettest.Run(t, testDeletedQueueEndsItsFetch) }

func testDeletedQueueEndsItsFetch(t *testing.T) {
	f := openCatchUpCase(t, 2, nil)
	f.pausing.Store(f.leaveBehind(f.someFollower()))
	n := f.bringBack(f.pausing.Load())
	f.eventually("the fetch waits for its switch", f.paused.Load)
	require.NoError(t, n.DeleteQueue(f.ctx, "q"))
	f.eventually("no fetch and no hold is left", func() bool {
		return !slices.ContainsFunc(f.full(), func(n *Node) bool {
			return len(n.raft.Fetches())+n.raft.CatchUpStats().Holds > 0
		})
	})
	require.Zero(t, n.raft.CatchUpStats().GivenUp)
}
