package host

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
)

// staleName is an address that leads elsewhere for a while. As with a name, a connection stays where it has led.
type staleName struct {
	to      atomic.Value // string
	dialled atomic.Int64
}

func newStaleName(t *testing.T, address, to string) *staleName {
	n := &staleName{}
	n.to.Store(to)
	l, err := network.Listen(address)
	require.NoError(t, err)
	var tasks sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		tasks.Wait()
	})
	tasks.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			n.dialled.Add(1)
			out, err := network.Dial(t.Context(), n.to.Load().(string))
			if err != nil {
				_ = in.Close()
				continue
			}
			for _, ends := range [][2]net.Conn{{in, out}, {out, in}} {
				tasks.Go(func() {
					_, _ = io.Copy(ends[0], ends[1])
					_ = ends[0].Close()
				})
			}
		}
	})
	return n
}

// Host 2 restarts while its addresses lead to a wrong host. Once they are right, the fleet becomes whole by itself.
func TestAddressLeadsElsewhereForAWhile(t *testing.T) {
	for _, wrong := range []string{"host", "host at the Raft port only", "fleet"} {
		fleettest.Case(t, "another "+wrong, func(t *testing.T) {
			f := newTestFleet(t, 2, 1)
			raftAt, peerAt, elsewhere := freeport.For(t), freeport.For(t), f.specs[2]
			if wrong == "fleet" {
				other := newTestFleet(t, 2, 0)
				other.startAll()
				elsewhere = other.specs[1] // It has the id 2, too.
			}
			raft, peer := newStaleName(t, f.specs[1].RaftAddr, raftAt), newStaleName(t, f.specs[1].PeerAddr, peerAt)
			t.Cleanup(f.stopAll) // before the names, which wait for their connections
			f.tune = func(c *Config) {
				if c.HostID == 2 {
					c.RaftListen, c.PeerListen = raftAt, peerAt
				}
			}
			f.startAll()
			shard := f.create(1, "orders", 2, 1).Shards[0]
			f.settled(catalog.ShardID)
			f.settled(shard)
			f.serves(shard)

			raft.to.Store(elsewhere.RaftAddr)
			if wrong != "host at the Raft port only" {
				peer.to.Store(elsewhere.PeerAddr)
			}
			f.stop(2)
			one := f.hosts[1]
			before := raft.dialled.Load()
			h, err := Open(f.config(2))
			require.NoError(t, err)
			f.hosts[2] = h
			h.Start()
			eventually(t, "host 2 is alive, and is dialled again and again", func() bool {
				alive, _ := one.Alive(2)
				return alive && raft.dialled.Load() > before+10
			})

			raft.to.Store(raftAt)
			peer.to.Store(peerAt)
			eventually(t, "host 2 answers", func() bool { return one.peers.Answers(2) && h.quiescer.Heartbeats.Arrive(1) })
			f.awaitCut()
			f.enqueue(f.leader(shard), shard)
			eventually(t, "two copies", func() bool { return f.leader(shard).InSync(shard) == 2 })
			f.stop(1)
			f.enqueue(f.leader(shard), shard)
		})
	}
}
