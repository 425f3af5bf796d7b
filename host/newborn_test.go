package host

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/internal/fleettest"
)

func isInitial(r catalog.Replica) bool { return r.Birth == catalog.BirthInitial }

// TestNewbornIsLedAtOnce: the replica whose turn it is begins a new shard's first election, and no other one does.
func TestNewbornIsLedAtOnce(t *testing.T) { fleettest.Run(t, testNewbornIsLedAtOnce) }

func testNewbornIsLedAtOnce(t *testing.T) {
	f := newTestFleet(t, 3, 0)
	f.startAll()
	f.ready()
	var mu sync.Mutex
	var begun []raftpb.Message // with the host in From
	for _, h := range f.full(catalog.ShardID) {
		field := hosttest.Field[atomic.Pointer[func(raftpb.Message)]](h.engine, "deliver")
		next := *field.Load()
		deliver := func(m raftpb.Message) {
			mu.Lock()
			begun = append(begun, m)
			begun[len(begun)-1].From = h.cfg.HostID
			mu.Unlock()
			next(m)
		}
		field.Store(&deliver)
	}
	q := f.create(1, "q", 3, 0)
	f.serves(q.Shards[0])
	p, ok := f.any().roster.Placement(q.Shards[0])
	require.True(t, ok)
	first := p.Turns(1, isInitial)[0].ID
	mu.Lock()
	got := begun
	mu.Unlock()
	for _, m := range got {
		if m.ShardID != p.Shard || m.Type == raftpb.LocalTick { // Each started replica gets a tick.
			continue
		}
		r, _ := p.Replica(first)
		require.Equal(t, raftpb.TimeoutNow, m.Type)
		require.Equal(t, []uint64{uint64(first), r.HostID, engine.BootstrapTerm}, []uint64{m.To, m.From, m.Term})
		leader, _, term, _ := f.any().Leader(p.Shard)
		t.Logf("shard %d: replica %d leads in term %d", p.Shard, leader, term)
		return
	}
	t.Fatal("the shard waited for its election timeout")
}
