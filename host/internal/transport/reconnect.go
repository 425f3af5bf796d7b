package transport

import (
	"context"
	"errors"
	"net"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/internal/network"
)

// reconnecting replaces a connection when the other host has restarted, before the next batch is sent on it. Otherwise
// the first messages on the stale connection would be lost, and dragonboat would then send nothing to that host for up
// to a second. Followers send each other nothing but votes, so the lost messages would delay an election.
type reconnecting struct {
	raftio.ITransport
	ctx     context.Context
	process func(target string) uint64 // returns the id of the process at an address; 0 if it is unknown
}

// GetConnection implements raftio.ITransport.
func (t *reconnecting) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c := &reconnectingConn{t: t, target: target, hook: network.DialHook(ctx)}
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// reconnectingConn is one connection of a reconnecting transport. Not safe for concurrent use.
type reconnectingConn struct {
	t       *reconnecting
	target  string
	under   raftio.IConnection // nil while disconnected
	process uint64
	hook    func(net.Conn) // is given each new socket; comes from the first dial's context
}

func (c *reconnectingConn) connect(ctx context.Context) (err error) {
	c.process = c.t.process(c.target)
	c.under, err = c.t.ITransport.GetConnection(ctx, c.target)
	return err
}

// Close implements raftio.IConnection.
func (c *reconnectingConn) Close() {
	if c.under != nil {
		c.under.Close()
		c.under = nil
	}
}

// SendMessageBatch implements raftio.IConnection. A batch that could not be sent is sent once more on a new connection.
// That makes no duplicate, because the receiver drops a batch that has not arrived whole.
func (c *reconnectingConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	var failed error
	if c.under != nil && c.process == c.t.process(c.target) {
		if failed = c.under.SendMessageBatch(batch); failed == nil {
			return nil
		}
	}
	c.Close()
	if err := c.connect(network.WithDialHook(c.t.ctx, c.hook)); err != nil {
		return errors.Join(failed, err)
	}
	return c.under.SendMessageBatch(batch)
}
