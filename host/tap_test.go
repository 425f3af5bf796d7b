package host

import (
	"context"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// tap shows a test what hosts put on the wire for queues. A callback may be nil, change its argument, or block its
// connection.
type tap struct {
	message func(from, to uint64, m *raftpb.Message)
	chunk   func(c *raftpb.Chunk)
}

func (tap) Peer(_, _ uint64, under http.RoundTripper) http.RoundTripper { return under }

func (t tap) Raft(from uint64, under raftio.ITransport, hostAt func(string) (uint64, bool)) raftio.ITransport {
	return tappedTransport{under, t, from, hostAt}
}

type tappedTransport struct {
	raftio.ITransport
	tap
	from   uint64
	hostAt func(string) (uint64, bool)
}

func (t tappedTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil || t.message == nil {
		return c, err
	}
	to, _ := t.hostAt(target)
	return tappedConn{c, func(m *raftpb.Message) { t.message(t.from, to, m) }}, nil
}

func (t tappedTransport) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	c, err := t.ITransport.GetSnapshotConnection(ctx, target)
	if err != nil || t.chunk == nil {
		return c, err
	}
	return tappedChunks{c, t.chunk}, nil
}

type tappedConn struct {
	raftio.IConnection
	see func(*raftpb.Message)
}

func (c tappedConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	for i := range batch.Requests {
		if m := &batch.Requests[i]; m.ShardID > catalog.ShardID {
			c.see(m)
		}
	}
	return c.IConnection.SendMessageBatch(batch)
}

type tappedChunks struct {
	raftio.ISnapshotConnection
	see func(*raftpb.Chunk)
}

func (c tappedChunks) SendChunk(chunk raftpb.Chunk) error {
	if chunk.ShardID != catalog.ShardID && !chunk.Witness {
		c.see(&chunk)
	}
	return c.ISnapshotConnection.SendChunk(chunk)
}

// lagging is a queue on three hosts, of which one full follower will fall behind.
type lagging struct {
	*testFleet
	shard    uint64
	writer   *RaftHost // it led at first
	follower uint64    // a host
}

// startLagging starts a fleet, and a queue that takes bodies of 4 MiB.
func startLagging(f *testFleet, full uint32) *lagging {
	f.startAll()
	var options queue.QueueOptions
	options.EnsureDefaults()
	options.MaxBodyBytes = 4 << 20
	q, err := f.hosts[1].CreateQueue(within(f.t, patience), catalog.CreateQueue{
		OperationID: 1, Name: "lagging", Replicas: full, Witnesses: 3 - full, Options: options,
	})
	require.NoError(f.t, err)
	l := &lagging{testFleet: f, shard: q.Shards[0]}
	f.settled(catalog.ShardID)
	f.settled(l.shard)
	f.serves(l.shard)
	l.writer = f.leader(l.shard)
	l.follower = l.writer.HostID()%uint64(full) + 1
	// The witness can replace the follower in an election only when it knows the membership.
	l.publish(1, 1)
	for _, h := range f.hosts {
		want, _ := l.writer.LogMarks(l.shard)
		eventually(f.t, "every replica has the log", func() bool {
			got, _ := h.LogMarks(l.shard)
			return got.Commit >= want.Commit
		})
	}
	return l
}

// publish stores messages one after the other. An election may make it repeat one; BACKPRESSURE fails the test.
func (l *lagging) publish(messages, bodyBytes int) {
	l.t.Helper()
	body := make([]byte, bodyBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	stamp, err := l.writer.Stamp(l.shard)
	require.NoError(l.t, err)
	publishes := []queue.Publish{{Messages: []queue.Message{{Body: body}}}}
	cmd, err := queue.EncodeCommand(nil, &queue.Enqueue{Stamp: stamp, Publishes: publishes})
	require.NoError(l.t, err)
	for ctx := within(l.t, patience); messages > 0; {
		require.NoError(l.t, ctx.Err(), "%d messages are not stored: %v", messages, err)
		if _, err = l.writer.Propose(context.Background(), l.shard, cmd); err == nil {
			messages--
			continue
		}
		c, _ := codeOf(l.t, err)
		require.NotEqual(l.t, code.Backpressure, c, "a healthy majority refuses a publish")
		task.Pause(ctx, 5*time.Millisecond)
	}
}

// outrunLog publishes until the stopped follower needs a whole state.
func (l *lagging) outrunLog() {
	l.t.Helper()
	marks, _ := l.writer.LogMarks(l.shard)
	log, err := nodeHostOf(l.writer).GetLogReader(l.shard)
	require.NoError(l.t, err)
	for first := uint64(0); first <= marks.Last+1; first, _ = log.GetRange() {
		l.publish(1, 1)
	}
}

func (l *lagging) term() uint64 {
	_, term := l.writer.engine.OwnLeader(l.shard)
	return term
}

// awaitCaughtUp waits until the follower has the writer's messages.
func (l *lagging) awaitCaughtUp() {
	l.t.Helper()
	want, _ := l.writer.Reader(l.shard)
	eventually(l.t, "the follower has caught up", func() bool {
		got, ok := l.hosts[l.follower].Reader(l.shard)
		return ok && got.Meta().Applied == want.Meta().Applied && got.Meta().Counters == want.Meta().Counters
	})
}

// barrier blocks goroutines of hosts until it is opened, or the test ends.
func barrier(t *testing.T) (wait, open func()) {
	ctx, cancel := context.WithCancel(t.Context())
	return func() { <-ctx.Done() }, cancel
}
