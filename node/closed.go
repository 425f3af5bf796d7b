package node

import (
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// whyClosed implements fleet.
func (n *Node) whyClosed(shard uint64) *code.Error {
	n.mu.RLock()
	closing := n.closing
	n.mu.RUnlock()
	switch p, ok := n.raft.Catalog().Placement(shard); {
	case !ok || p.Deleted:
		return code.New(code.UnknownQueue, "the queue was deleted: create it again, or use another one")
	case closing:
		return code.New(code.ShuttingDown, "")
	case !n.holds(shard):
		return code.New(code.NotReplica, "the partition has moved away from this host: go to another one")
	}
	return code.New(code.Unavailable, "this host's replica of the partition has stopped: go to another host")
}

// pinQueue ties a consumer to the queue that its first receive found, and refuses a later queue of that name.
func (n *Node) pinQueue(r *api.Receive, q catalog.Queue) error {
	if r.QueueID == nil || q.ID == 0 || r.QueueID.CompareAndSwap(0, q.ID) || r.QueueID.Load() == q.ID {
		return nil
	}
	return n.deleted(q)
}

// unlessDeleted returns the error of a receive, unless the queue was deleted meanwhile. Any other answer would make
// the consumer try again, and take messages from the next queue of that name.
func (n *Node) unlessDeleted(q catalog.Queue, err error) error {
	if p, ok := n.raft.Catalog().Placement(q.Shards[0]); ok && !p.Deleted {
		return err
	}
	return n.deleted(q)
}

// deleted is the answer to a consumer whose queue is gone. A consumer goes on if a recovered queue has taken the name.
func (n *Node) deleted(q catalog.Queue) error {
	now, _ := n.raft.Catalog().Queue(q.Tenant, q.Name)
	for _, shard := range now.Shards {
		if d, err := n.desk(shard); err == nil && d.reader.Meta().RecoveryNumber > 0 {
			return code.New(code.Unavailable, "queue %q was recovered: repeat the call", q.Name)
		}
	}
	return code.New(code.UnknownQueue, "queue %q was deleted: create it with `tierq queue create %s`", q.Name, q.Name)
}
