package transport

import (
	"context"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// greeting begins each connection for Raft messages with a host heartbeat. Raft's messages name replicas and no host,
// so only that heartbeat lets a receiver see that the connection was dialled for another host.
//
// The heartbeat is left out if two hosts have the same address, because a new host may have the address of the host
// that it replaces.
type greeting struct {
	raftio.ITransport
	hostAt    func(address string) (hostID uint64, ok bool)
	heartbeat func(to uint64) raftpb.MessageBatch
}

// GetConnection implements raftio.ITransport.
func (t *greeting) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	if to, ok := t.hostAt(target); ok {
		if err := c.SendMessageBatch(t.heartbeat(to)); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}
