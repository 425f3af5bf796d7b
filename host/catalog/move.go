package catalog

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// StagingTenant owns the queues that a restore is filling: no client names it, so nobody sees them before they are complete.
const StagingTenant = "_restore"

// MoveQueue gives a queue another name, under which clients find it: it ends a restore. The target name must be free, or that of
// the queue ReplaceID, which is deleted in the same command. The same again is OK.
type MoveQueue struct {
	ExpectedID           uint64
	FromTenant, FromName string
	ToTenant, ToName     string
	ReplaceID            uint64 // 0: none
}

func (*MoveQueue) tag() uint8 { return tagMoveQueue }

func (c *MoveQueue) encode(e *encoder) {
	e.u64(c.ExpectedID)
	e.str(c.FromTenant)
	e.str(c.FromName)
	e.str(c.ToTenant)
	e.str(c.ToName)
	e.u64(c.ReplaceID)
}

func (d *decoder) moveQueue() *MoveQueue {
	return &MoveQueue{ExpectedID: d.u64(), FromTenant: d.str(), FromName: d.str(), ToTenant: d.str(), ToName: d.str(), ReplaceID: d.u64()}
}

func (s *State) moveQueue(c *MoveQueue, r *Result) (bool, *refusal) {
	to := QueueKey{c.ToTenant, c.ToName}
	if to.Tenant == "" {
		to.Tenant = DefaultTenant
	}
	if !queue.ValidName(to.Name) || !queue.ValidName(to.Tenant) {
		return false, refuse(code.InvalidName, "%q is not a queue's name: %s", clip(to.Name), code.InvalidName.Info().Text)
	}
	there, taken := s.d.queue(to)
	if taken && there.ID == c.ExpectedID && c.ExpectedID != 0 {
		r.Queue = there
		return false, nil
	}
	q, refused := s.find(c.FromTenant, c.FromName, c.ExpectedID)
	if refused != nil {
		return false, refused
	}
	r.Queue = q
	switch {
	case c.ExpectedID == 0:
		return false, refuse(code.InvalidArgument, "a move needs the queue's id")
	case taken && there.ID != c.ReplaceID:
		return false, refuse(code.QueueExistsMismatch, "queue %s exists, as queue %d", to.Name, there.ID)
	case !taken && c.ReplaceID != 0:
		return false, refuse(code.MutationFenced, "queue %s, which was to be replaced, does not exist any more", to.Name)
	}
	if to.Tenant != q.Tenant {
		queues, partitions := 1, s.d.shardCount(q)
		if taken {
			queues, partitions = 0, partitions-s.d.shardCount(there)
		}
		if refused := s.d.withinLimits(to.Tenant, queues, partitions); refused != nil {
			return false, refused
		}
		if refused := s.d.tenantLabelRoom(to.Tenant, q.labels.counted()-there.labels.counted()); refused != nil {
			return false, refused
		}
	}
	if taken {
		s.drop(there)
	}
	q.Tenant, q.Name = to.Tenant, to.Name
	s.d.putQueue(q)
	r.Queue = q
	return true, nil
}

// drop deletes a queue, with what it was growing by; its hosts remove its replicas.
func (s *State) drop(q Queue) {
	s.deleteShards(q.Shards)
	s.deleteShards(s.d.growths.at(q.ID).Shards)
	s.d.growths.Delete(q.ID)
	s.d.tasks.Delete(q.ID)
	s.d.redrives.Delete(q.ID)
	s.d.messageMoves.Delete(q.ID)
	s.d.dropQueue(q)
	s.d.endRelayout(q.ID)
}

func (s *State) deleteShards(shards []uint64) {
	for _, shard := range shards {
		p := s.d.placements.at(shard)
		p.Deleted = true
		s.d.put(p)
		delete(s.d.moves, shard)
	}
}
