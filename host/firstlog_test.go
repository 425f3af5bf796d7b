package host

import (
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/internal/fleettest"
)

// TestFirstLog: the first two entries are the engine's own, as a host of a release writes them, and the third never
// changes.
func TestFirstLog(t *testing.T) { fleettest.Run(t, testFirstLog) }

func testFirstLog(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	f.startAll()
	own, _, err := f.hosts[1].engine.RaftLog().IterateEntries(nil, 0, catalog.ShardID, 1, 1, 3, 1<<20)
	require.NoError(t, err)
	p, _ := f.hosts[1].roster.Placement(catalog.ShardID)
	require.Nil(t, lifecycle.FirstLog(p))

	p.Shard = catalog.FirstQueueShard
	p.Replicas = append(slices.Clone(p.Replicas), catalog.Replica{ID: 4, HostID: 4, Birth: catalog.BirthWitness})
	p.Replicas[2].State = catalog.ReplicaRemoved
	entries := lifecycle.FirstLog(p)
	require.Len(t, entries, 3)
	require.Equal(t, own, entries[:2])
	require.Equal(t, "08001003180322243734363936353732"+"2d373130302d383030302d383030302d3030303030303030303030332801",
		hex.EncodeToString(entries[2].Cmd))

	p.Replicas[1].Birth = catalog.BirthNonVoting
	require.Nil(t, lifecycle.FirstLog(p), "a single server's shard that has grown")
	require.Nil(t, lifecycle.FirstLog(hosttest.ThreeFull()))
}

// birthWatch sees the messages of queues' shards. It loses those that a test names, and fails the test if a term has
// two leaders.
type birthWatch struct {
	t  *testing.T
	mu sync.Mutex

	lose    func(from, to uint64, m *raftpb.Message) bool
	leaders map[[2]uint64]uint64 // by shard and term
	asked   map[uint64]int       // by shard: the pre-votes that host 2 has asked host 1 for
	refused map[uint64]bool      // by shard: the witness has refused host 2
}

func (w *birthWatch) message(from, to uint64, m *raftpb.Message) {
	if m.ShardID <= catalog.ShardID {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch key := [2]uint64{m.ShardID, m.Term}; {
	case m.Type == raftpb.Replicate || m.Type == raftpb.Heartbeat:
		assert.Contains(w.t, []uint64{0, from}, w.leaders[key], "shard and term %v", key)
		w.leaders[key] = from
	case m.Type == raftpb.RequestPreVote && from == 2 && to == 1:
		w.asked[m.ShardID]++
	case m.Type == raftpb.RequestPreVoteResp && from == 3 && to == 2 && m.Reject:
		w.refused[m.ShardID] = true
	}
	if w.lose != nil && w.lose(from, to, m) {
		m.ShardID += 1000
	}
}

func (w *birthWatch) locked(f func() bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return f()
}

func (w *birthWatch) loses(lose func(from, to uint64, m *raftpb.Message) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lose = lose
}

// outageBirths are shards that were born while host 2 was down, and have got as far as their names say.
type outageBirths struct {
	*testFleet
	watch                            *birthWatch
	unelected, elected, written, cut uint64
	messages                         map[uint64]int
}

func (b *outageBirths) all() []uint64 { return []uint64{b.unelected, b.elected, b.written, b.cut} }

func bornInAnOutage(t *testing.T) *outageBirths {
	w := &birthWatch{t: t, leaders: map[[2]uint64]uint64{}, asked: map[uint64]int{}, refused: map[uint64]bool{}}
	b := &outageBirths{testFleet: newTestFleet(t, 2, 1), watch: w}
	b.tune = func(c *Config) { c.Faults, c.SnapshotEntries = tap{message: w.message}, 40 }
	b.startAll()
	b.settled(catalog.ShardID)
	eventually(t, "the catalog has two copies", func() bool {
		return b.leader(catalog.ShardID).InSync(catalog.ShardID) == 2
	})
	b.stop(2)

	b.elected = b.create(1, "elected", 2, 1).Shards[0]
	b.written = b.create(1, "written", 2, 1).Shards[0]
	b.cut = b.create(1, "cut", 2, 1).Shards[0]
	b.messages = map[uint64]int{}
	b.write(1, b.written)
	eventually(t, "the log is cut", func() bool {
		b.write(1, b.cut)
		state, err := b.hosts[1].engine.RaftLog().ReadRaftState(b.cut, b.replicaOn(b.cut, 1), 0)
		return err == nil && state.FirstIndex > 4
	})

	b.unelected = b.cut + 1
	w.loses(func(_, _ uint64, m *raftpb.Message) bool { return m.ShardID == b.unelected })
	_, err := b.hosts[1].CreateQueue(within(t, patience),
		catalog.CreateQueue{OperationID: 1, Name: "unelected", Replicas: 2, Witnesses: 1})
	require.NoError(t, err)
	eventually(t, "the replica runs", func() bool { _, ok := b.hosts[1].SelfReplica(b.unelected); return ok })
	return b
}

func (b *outageBirths) write(at, shard uint64) {
	b.messages[shard]++
	seq := b.messages[shard]
	eventually(b.t, "a publish", func() bool { return publishOne(b.hosts[at], shard, seq) })
}

// whole checks that both full replicas of each shard have all its messages.
func (b *outageBirths) whole(other uint64) {
	for _, shard := range b.all() {
		b.write(1, shard)
		eventually(b.t, "the replica runs", func() bool { _, ok := b.hosts[other].Reader(shard); return ok })
		b.equal(shard, 1, other)
		r, _ := b.hosts[other].Reader(shard)
		require.EqualValues(b.t, b.messages[shard], r.Meta().Last)
		b.agrees(shard)
		eventually(b.t, "two copies", func() bool { return b.leader(shard).InSync(shard) == 2 })
	}
}

// TestAbsentHostReturnsAtEachStepOfABirth: host 2 starts its replicas while it cannot reach the only full replica that
// has data. It leads no shard that had a leader, with the first log of this version or that of a release.
func TestAbsentHostReturnsAtEachStepOfABirth(t *testing.T) {
	for _, entries := range []int{2, 3} {
		fleettest.Case(t, fmt.Sprint(entries, " entries"), func(t *testing.T) {
			b := bornInAnOutage(t)
			w := b.watch
			w.loses(func(from, to uint64, _ *raftpb.Message) bool { return from == 1 || to == 1 })
			b.beforeStart = func(h *RaftHost) {
				for _, shard := range b.all() {
					if p, _ := b.hosts[1].roster.Placement(shard); entries == 2 {
						require.NoError(t, h.engine.RaftLog().SaveRaftState([]raftpb.Update{{
							ShardID: shard, ReplicaID: b.replicaOn(shard, 2), EntriesToSave: lifecycle.FirstLog(p)[:2],
							State: raftpb.State{Term: engine.BootstrapTerm, Commit: 2},
						}}, 0))
					}
				}
			}
			b.start(2)
			for _, shard := range []uint64{b.elected, b.written, b.cut} {
				eventually(t, "host 2 campaigns in vain", func() bool {
					return w.locked(func() bool { return w.asked[shard] > 1 && (w.refused[shard] || entries == 2) })
				})
				leader, _ := b.hosts[2].engine.OwnLeader(shard)
				require.Zero(t, leader)
			}
			if entries == 3 { // Nothing was committed there, so host 2 and the witness may begin.
				b.write(2, b.unelected)
			}
			w.loses(nil)
			b.whole(2)
		})
	}
}

// TestAbsentHostIsReplacedAfterABirth: the replicas that never started are replaced, and the host leaves the fleet.
func TestAbsentHostIsReplacedAfterABirth(t *testing.T) {
	fleettest.Run(t, testAbsentHostIsReplacedAfterABirth)
}

func testAbsentHostIsReplacedAfterABirth(t *testing.T) {
	b := bornInAnOutage(t)
	b.watch.loses(nil)
	b.join(4, catalog.HostFull)
	b.change(&catalog.RemoveHost{HostID: 2, Lost: true})
	eventually(t, "host 2 has left", func() bool { return b.hosts[1].Catalog().RemovedHost(2) })
	b.whole(4)
}
