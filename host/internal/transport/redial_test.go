package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/VictoriaMetrics/metrics"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

// redialed is one connection of a redialing transport, with a clock and a target that the test moves.
type redialed struct {
	dialled
	t       *testing.T
	conn    raftio.IConnection
	now     time.Time
	process uint64
	dials   int
}

func newRedialed(t *testing.T) *redialed {
	r := &redialed{t: t, now: time.Unix(1, 0), process: 1}
	transport := &redialing{
		ITransport: r, ctx: t.Context(), log: zap.NewNop(),
		process: func(string) uint64 { return r.process }, now: func() time.Time { return r.now },
	}
	var err error
	r.conn, err = transport.GetConnection(t.Context(), "h:1")
	require.NoError(t, err)
	t.Cleanup(r.conn.Close)
	return r
}

func (r *redialed) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	r.dials++
	return r.dialled.GetConnection(ctx, target)
}

func (r *redialed) send() {
	batch := raftpb.MessageBatch{Requests: []raftpb.Message{{Type: raftpb.Heartbeat}}}
	require.NoError(r.t, r.conn.SendMessageBatch(batch), "an error would open the engine's circuit breaker")
}

// pause sends each millisecond, and returns the milliseconds until the next attempt to connect.
func (r *redialed) pause() (ms int) {
	for before := r.dials; r.dials == before && ms < 5000; ms++ {
		r.now = r.now.Add(time.Millisecond)
		r.send()
	}
	return ms
}

// breakConnection makes the next batch fail, and sends it.
func (r *redialed) breakConnection() {
	last := r.conns[len(r.conns)-1]
	last.err = errors.New("reset by peer")
	r.send()
	require.True(r.t, last.closed)
}

func TestRestartedHostIsSentToAtOnce(t *testing.T) {
	r := newRedialed(t)
	failures, dropped := metrics.GetOrCreateCounter(failedConnections), metrics.GetOrCreateCounter(failedMessages)
	failuresBefore, droppedBefore := failures.Get(), dropped.Get()
	r.err = errors.New("refused")
	r.send()
	for _, want := range []int{20, 40, 80, 160, 320, 640, 1000, 1000} {
		require.Equal(t, want, r.pause())
	}
	require.GreaterOrEqual(t, failures.Get()-failuresBefore, uint64(9))
	require.GreaterOrEqual(t, dropped.Get()-droppedBefore, uint64(3261))

	r.err, r.process = nil, 2
	r.send()
	require.Len(t, r.conns, 1)
	require.Len(t, r.conns[0].sent, 1)
	r.conn.Close()
	require.True(t, r.conns[0].closed)
}

func TestHostThatEndsEachConnectionIsNotCalledMoreOften(t *testing.T) {
	r := newRedialed(t)
	r.send()
	for _, want := range []int{20, 40, 80, 160, 320, 640, 1000, 1000} {
		r.breakConnection()
		require.Equal(t, want, r.pause())
	}
	r.now = r.now.Add(redialLongest)
	r.breakConnection()
	require.Equal(t, 20, r.pause(), "after a connection that has lasted")
}
