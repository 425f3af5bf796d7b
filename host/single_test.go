package host

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
)

// singleFleet starts a single server with a queue of one partition.
func singleFleet(t *testing.T, faults Faults) (*testFleet, uint64) {
	t.Helper()
	f := newTestFleet(t, 1, 0)
	f.tune = func(c *Config) {
		if c.Single = c.HostID == 1; c.Single {
			c.Faults = faults
		}
	}
	f.startAll()
	return f, f.create(1, "q", 1, 0).Shards[0]
}

// joinSingle lets hosts 2 and 3 join.
func (f *testFleet) joinSingle(third catalog.HostRole) {
	f.join(2, catalog.HostFull)
	f.join(3, third)
}

// A join asks again when the fleet misses its first greeting.
func TestJoinOutlastsAMissedGreeting(t *testing.T) {
	fleettest.Run(t, testJoinOutlastsAMissedGreeting)
}

func testJoinOutlastsAMissedGreeting(t *testing.T) {
	f, _ := singleFleet(t, nil)
	cfg, token := f.invite(2, catalog.HostFull)
	core, logs := observer.New(zap.DebugLevel)
	cfg.Logger = zap.New(core)
	f.stop(1)
	joined, ctx := make(chan error, 1), within(t, patience)
	go func() {
		_, err := Join(ctx, cfg, token)
		joined <- err
	}()
	eventually(t, "a second greeting", func() bool { return logs.FilterMessage("no answer").Len() > 1 })
	f.start(1)
	require.NoError(t, <-joined)
}

func TestSingleServerGrows(t *testing.T) {
	for third, layout := range map[catalog.HostRole]catalog.Replicate{
		catalog.HostWitness: {Replicas: 2, Witnesses: 1}, catalog.HostFull: {Replicas: 3},
	} {
		fleettest.Case(t, third.String(), func(t *testing.T) {
			f, shard := singleFleet(t, nil)
			f.restart(1)
			f.ready()
			first := f.hosts[1]
			p := f.publish(shard, first)
			awaitMore(t, "a backlog", &p.acked, 50)
			require.Equal(t, 1, first.InSync(shard))
			require.Equal(t, 1, first.AwaitCopies(within(t, patience), shard, 1))

			f.joinSingle(third)
			f.change(&layout)
			eventually(t, "all is replicated", func() bool { return len(first.Catalog().Unreplicated()) == 0 })
			f.complete(shard, p, 1, 2)
			for _, each := range []uint64{shard, catalog.ShardID} {
				f.settled(each)
				f.agrees(each)
			}
			eventually(t, "two copies", func() bool { return f.leader(shard).InSync(shard) >= 2 })

			f.stop(1)
			next := int(p.acked.Load()) + 2
			eventually(t, "the others go on", func() bool { return publishOne(f.hosts[2], shard, next) })
		})
	}
}

// commitWatch counts the entries that a host sends to non-voting replicas, and the commits among them that run ahead of
// its disk.
type commitWatch struct {
	h           atomic.Pointer[RaftHost]
	sent, ahead atomic.Int64
}

func (w *commitWatch) Raft(_ uint64, under raftio.ITransport, _ func(string) (uint64, bool)) raftio.ITransport {
	return watchedTransport{under, w}
}

func (w *commitWatch) Peer(_, _ uint64, under http.RoundTripper) http.RoundTripper { return under }

type watchedTransport struct {
	raftio.ITransport
	w *commitWatch
}

func (t watchedTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return watchedConn{c, t.w}, nil
}

type watchedConn struct {
	raftio.IConnection
	w *commitWatch
}

func (c watchedConn) SendMessageBatch(b raftpb.MessageBatch) error {
	for _, m := range b.Requests {
		if h := c.w.h.Load(); h != nil && m.ShardID != catalog.ShardID && len(m.Entries) > 0 {
			c.w.sent.Add(1)
			if m.Commit > h.engine.Durable(m.ShardID) {
				c.w.ahead.Add(1)
			}
		}
	}
	return c.IConnection.SendMessageBatch(b)
}

// TestSecondReplicaWaitsWithoutAVote: while the witness is away, the second replica follows and gets no vote, so its
// loss stops nothing. It is never told of a commit that a power loss of the only voter could take back.
func TestSecondReplicaWaitsWithoutAVote(t *testing.T) {
	fleettest.Run(t, testSecondReplicaWaitsWithoutAVote)
}

func testSecondReplicaWaitsWithoutAVote(t *testing.T) {
	w := &commitWatch{}
	f, shard := singleFleet(t, w)
	first := f.hosts[1]
	w.h.Store(first)
	f.joinSingle(catalog.HostWitness)
	f.becomes(catalog.ShardID, 1, 2, 3)
	f.stop(3)
	eventually(t, "the witness is missed", func() bool { return !first.Reachable(3) })
	f.change(&catalog.Replicate{Replicas: 2, Witnesses: 1})
	f.change(&catalog.Reseat{Shard: shard, ToHost: 2}) // as planned just before the witness went

	p := f.publish(shard, first)
	awaitMore(t, "the second replica follows", &w.sent, 300)
	require.Zero(t, w.ahead.Load())
	members, err := first.Membership(within(t, patience), shard)
	require.NoError(t, err)
	require.Equal(t, map[queue.ReplicaID]uint64{2: 2}, members.NonVoting)

	f.stop(2)
	awaitMore(t, "the single voter goes on", &p.acked, 20)
}
