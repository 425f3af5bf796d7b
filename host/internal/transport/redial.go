package transport

import (
	"context"
	"time"

	"github.com/VictoriaMetrics/metrics"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"
)

// The backoff after a failure doubles from redialFirst to redialLongest. It is reset only by a connection that has
// lasted for redialLongest, so a host that accepts connections and then closes them is not dialled more often.
const (
	redialFirst   = 20 * time.Millisecond
	redialLongest = time.Second
)

// These are dragonboat's metrics of failures. It cannot count them behind a redialing transport, so this file does.
const (
	failedConnections = "dragonboat_transport_failed_message_connection_attempt_total"
	failedMessages    = "dragonboat_transport_message_send_failure_total"
)

// redialing hides the failures of message connections from dragonboat, and dials again by itself.
//
// A failure would open dragonboat's circuit breaker, which drops all messages to that host for up to 1.5 s, even after
// the host is back. Each connection to the host can open the breaker again. Dragonboat loses nothing by not knowing: it
// reports a failed connection to Raft under the sender's own id, which has no effect on the follower's progress.
type redialing struct {
	raftio.ITransport
	ctx     context.Context
	process func(target string) uint64 // returns the id of the process at an address; 0 if it is unknown
	now     func() time.Time
	log     *zap.Logger
}

// GetConnection implements raftio.ITransport. It never fails, because only the first batch dials.
func (t *redialing) GetConnection(_ context.Context, target string) (raftio.IConnection, error) {
	return &redialingConn{t: t, target: target}, nil
}

// redialingConn is one connection of a redialing transport. Not safe for concurrent use.
type redialingConn struct {
	t      *redialing
	target string
	under  raftio.IConnection // nil while disconnected

	process uint64 // the id of the target's process at the last dial
	// since is when the present connection was dialled. While there is no connection, it is when the last failure
	// happened, from which the backoff counts.
	since time.Time
	pause time.Duration // the backoff after the last failure
}

// Close implements raftio.IConnection.
func (c *redialingConn) Close() {
	if c.under != nil {
		c.under.Close()
		c.under = nil
	}
}

// SendMessageBatch implements raftio.IConnection. It drops what cannot be sent, and Raft sends that again.
func (c *redialingConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if c.under == nil && !c.connect() {
		metrics.GetOrCreateCounter(failedMessages).Add(len(batch.Requests))
		return nil
	}
	if err := c.under.SendMessageBatch(batch); err != nil {
		metrics.GetOrCreateCounter(failedMessages).Add(len(batch.Requests))
		if c.t.now().Sub(c.since) >= redialLongest {
			c.pause = 0
		}
		c.Close()
		c.fail(err)
	}
	return nil
}

// connect dials once, unless the backoff still lasts. A restart of the target's process ends the backoff.
func (c *redialingConn) connect() bool {
	if process := c.t.process(c.target); process != c.process {
		c.process, c.pause = process, 0
	}
	if c.t.now().Sub(c.since) < c.pause {
		return false
	}
	under, err := c.t.ITransport.GetConnection(c.t.ctx, c.target)
	if err != nil {
		c.fail(err)
		return false
	}
	c.under, c.since = under, c.t.now()
	return true
}

func (c *redialingConn) fail(err error) {
	c.since, c.pause = c.t.now(), min(max(2*c.pause, redialFirst), redialLongest)
	metrics.GetOrCreateCounter(failedConnections).Inc()
	c.t.log.Debug("connection failed", zap.String("address", c.target), zap.Error(err))
}
