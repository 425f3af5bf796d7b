package host

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
)

// hangingPort makes the calls of one host's peer port hang.
type hangingPort struct {
	host   atomic.Uint64
	outrun atomic.Int64 // watches of the catalog that ended before their time
}

func (*hangingPort) Raft(_ uint64, under raftio.ITransport, _ func(string) (uint64, bool)) raftio.ITransport {
	return under
}

func (p *hangingPort) Peer(_, to uint64, under http.RoundTripper) http.RoundTripper {
	return roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if p.host.Load() != to {
			return under.RoundTrip(r)
		}
		if r.Body != nil {
			_ = r.Body.Close()
		}
		<-r.Context().Done()
		if strings.HasSuffix(r.URL.Path, "/WatchCatalog") && errors.Is(r.Context().Err(), context.Canceled) {
			p.outrun.Add(1)
		}
		return nil, r.Context().Err()
	})
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestLeaderBehindACutPeerPortIsRelieved: the other full host takes the lead, and the cut host sends its calls there.
func TestLeaderBehindACutPeerPortIsRelieved(t *testing.T) {
	fleettest.Run(t, testLeaderBehindACutPeerPortIsRelieved)
}

func testLeaderBehindACutPeerPortIsRelieved(t *testing.T) {
	f, port := newTestFleet(t, 2, 1), &hangingPort{}
	f.tune = func(c *Config) { c.Faults = port }
	f.startAll()
	shard := f.create(1, "q", 2, 1).Shards[0]
	cut := f.leader(shard)
	port.host.Store(cut.HostID())
	for _, each := range []uint64{shard, catalog.ShardID} {
		eventually(t, "the lead has moved", func() bool {
			to, ok := cut.Detour(each)
			return ok && to == 3-cut.HostID()
		})
	}
	for _, h := range f.hosts {
		eventually(t, "all blame the same host", func() bool {
			down := h.DownHosts()
			return len(down) == 1 && down[0] == cut.HostID()
		})
	}
	port.host.Store(0)
	eventually(t, "the detour ends", func() bool { _, ok := cut.Detour(shard); return !ok })
}

// TestHostBehindACutRaftPortUsesAnotherCatalog: its own replica of the catalog hears nothing.
func TestHostBehindACutRaftPortUsesAnotherCatalog(t *testing.T) {
	fleettest.Run(t, testHostBehindACutRaftPortUsesAnotherCatalog)
}

func testHostBehindACutRaftPortUsesAnotherCatalog(t *testing.T) {
	f, net := newTestFleet(t, 3, 1), faultnet.New(1)
	f.tune = func(c *Config) { c.Faults = net }
	f.startAll()
	f.settled(catalog.ShardID)
	for from := uint64(2); from <= 4; from++ {
		net.Set(from, 1, faultnet.Rule{Cut: true, Only: func(raftpb.MessageType) bool { return true }})
	}
	eventually(t, "host 1 knows of its cut", func() bool {
		_, ok := f.hosts[1].Detour(catalog.ShardID)
		down := f.hosts[1].DownHosts()
		return ok && len(down) == 1 && down[0] == 1
	})
	q, err := f.hosts[1].CreateQueue(within(t, patience),
		catalog.CreateQueue{OperationID: 1, Name: "q", Replicas: 2, Witnesses: 1})
	require.NoError(t, err)
	require.Equal(t, []uint64{2, 3, 4}, f.on(q.Shards[0]))
}

// TestHostsOutsideTheCatalogWatchItsHolders: two witnesses never wait for each other, nor for a holder that hangs.
func TestHostsOutsideTheCatalogWatchItsHolders(t *testing.T) {
	fleettest.Run(t, testHostsOutsideTheCatalogWatchItsHolders)
}

func testHostsOutsideTheCatalogWatchItsHolders(t *testing.T) {
	f, port := newTestFleet(t, 3, 2), &hangingPort{}
	f.tune = func(c *Config) { c.Faults = port }
	f.startAll()
	f.settled(catalog.ShardID)
	outside := f.hosts[4]
	eventually(t, "only holders are chosen", func() bool {
		for range 16 {
			if hostID, err := outside.catalog.HostToWatch(); err != nil || hostID > 3 {
				return false
			}
		}
		return true
	})

	port.host.Store(1)
	ended := make(chan error)
	go func() { ended <- outside.catalog.WatchAt(outside.tasks.Context(), 1) }()
	for turn := uint64(1); ; turn++ {
		select {
		case <-ended:
			require.NotZero(t, port.outrun.Load())
			return
		default:
			_, _ = f.hosts[2].ProposeCatalog(within(t, patience), &catalog.DrainHost{HostID: 5, Cancel: turn%2 == 0})
		}
	}
}

// TestShardCoolsBesideACutPeerPort: the follower hears of the stop by a pulse, and does not campaign.
func TestShardCoolsBesideACutPeerPort(t *testing.T) {
	fleettest.Run(t, testShardCoolsBesideACutPeerPort)
}

func testShardCoolsBesideACutPeerPort(t *testing.T) {
	f, port := newTestFleet(t, 2, 1), &hangingPort{}
	f.tune = func(c *Config) { c.Faults, c.ColdAbove, c.ColdAfter = port, 1, time.Second }
	f.startAll()
	h := f.hosts[2]
	q, err := h.CreateQueue(within(t, patience),
		catalog.CreateQueue{OperationID: 1, Name: "q", Replicas: 2, Witnesses: 1})
	require.NoError(t, err)
	shard := q.Shards[0]
	cools := func() {
		for _, h := range f.full(shard) {
			eventually(t, "the shard is cold", func() bool { return h.Cold().Is(shard) })
		}
	}
	cools()
	port.host.Store(1)
	eventually(t, "the cut is known", func() bool { return h.roster.PeerCut(1) })
	for range 3 {
		require.NoError(t, h.Cold().Wake(within(t, patience), shard))
		eventually(t, "the follower runs", func() bool { return !f.hosts[1].Cold().Is(shard) })
		require.NoError(t, h.AwaitLeader(within(t, patience), shard))
		_, _, term, _ := h.Leader(shard)
		cools()
		note, _ := f.hosts[1].Cold().Note(shard)
		require.Equal(t, term, note.Term)
	}
}
