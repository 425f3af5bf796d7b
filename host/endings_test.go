package host

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/internal/fleettest"
)

// mistaken takes a host for lost that is not, and may think that the others do too.
type mistaken struct {
	election.Connections
	about, agree atomic.Uint64
}

func (m *mistaken) Lost(id uint64) bool { return m.about.Load() == id || m.Connections.Lost(id) }

func (m *mistaken) Ended(id uint64) bool { return m.about.Load() == id || m.Connections.Ended(id) }

func (m *mistaken) AskLost(ctx context.Context, id, lost uint64) bool {
	return m.agree.Load() == lost || m.Connections.AskLost(ctx, id, lost)
}

// TestEndedLeader: a leader whose host has ended is replaced without the wait for an election timeout; connections that come and go,
// and a host that alone has lost the leader, change nothing; and a mistake of all costs one change of leaders.
func TestEndedLeader(t *testing.T) { fleettest.Run(t, testEndedLeader) }

func testEndedLeader(t *testing.T) {
	f := newTestFleet(t, 3, 0)
	views := map[uint64]*mistaken{}
	f.beforeStart = func(h *RaftHost) {
		conns := hosttest.Field[election.Connections](h.crashes, "conns")
		m := &mistaken{Connections: *conns}
		*conns = m
		refuses := hosttest.Field[func(context.Context, string) bool](h.crashes, "refuses")
		reallyRefuses := *refuses
		*refuses = func(ctx context.Context, address string) bool {
			return m.about.Load() != 0 || reallyRefuses(ctx, address)
		}
		*hosttest.Field[time.Duration](h.crashes, "probeInterval") = 20 * time.Millisecond
		views[h.HostID()] = m
	}
	f.startAll()
	shard := f.create(1, "q", 3, 0).Shards[0]
	leader := f.leader(shard)
	f.enqueue(leader, shard)
	var other *RaftHost
	for _, h := range f.hosts {
		if h != leader {
			other = h
			eventually(t, "it hears the leader", func() bool { return h.peers.Answers(leader.HostID()) })
		}
	}
	term := func() uint64 { _, term := other.engine.OwnLeader(shard); return term }
	before := term()
	looked := func(of *RaftHost, looks uint64) func() bool {
		return func() bool { return detectorCount(of, "probes") >= looks }
	}

	// Connections that come and go.
	for range 1000 {
		other.crashes.OnConnectionLost(leader.HostID())
	}
	eventually(t, "a look", looked(other, 1))
	require.Zero(t, detectorCount(other, "crashes"), "it is there")
	eventually(t, "the next look may begin", func() bool {
		other.crashes.OnConnectionLost(leader.HostID())
		return looked(other, 2)()
	})
	require.Zero(t, detectorCount(other, "elections"))

	// One host alone is mistaken.
	view := views[other.HostID()]
	view.about.Store(leader.HostID())
	eventually(t, "it is mistaken", func() bool {
		other.crashes.OnConnectionLost(leader.HostID())
		return detectorCount(other, "crashes") == 1
	})
	eventually(t, "its look ends", looked(other, 3))
	require.Zero(t, detectorCount(other, "elections"), "the third host hears the leader")
	require.Equal(t, before, term())

	// So are all.
	view.agree.Store(leader.HostID())
	eventually(t, "an election", func() bool {
		other.crashes.OnConnectionLost(leader.HostID())
		return detectorCount(other, "elections") > 0
	})
	leaves := func(shard uint64) func() bool {
		return func() bool { _, at, _, ok := other.Leader(shard); return ok && at != leader.HostID() }
	}
	eventually(t, "another leader", leaves(shard))
	eventually(t, "another leader of the catalog", leaves(catalog.ShardID))
	f.enqueue(f.leader(shard), shard)
	looksOn := func() {
		looks := detectorCount(other, "probes")
		eventually(t, "more looks", func() bool {
			other.crashes.OnConnectionLost(leader.HostID())
			return looked(other, looks+2)()
		})
	}
	looksOn()
	elections := detectorCount(other, "elections")
	require.LessOrEqual(t, elections, uint64(2*3), "three rounds for each of two shards")
	looksOn()
	require.Equal(t, elections, detectorCount(other, "elections"), "it leads no more")
	view.about.Store(0)
	view.agree.Store(0)

	// A host ends.
	leader = f.leader(shard)
	f.stop(leader.HostID())
	for _, h := range f.hosts {
		eventually(t, "its end is noticed", func() bool { alive, _ := h.Alive(leader.HostID()); return !alive })
	}
	f.enqueue(f.leader(shard), shard)
}

func detectorCount(h *RaftHost, name string) uint64 {
	return hosttest.Field[atomic.Uint64](h.crashes, name).Load()
}
