package catalog

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// LevelMessageMoves is the catalog's highest level, and includes LevelKeep. At this level the catalog keeps message
// moves, and a redrive may name a former queue and group.
const LevelMessageMoves = 7

// Bounds of message moves, beside those of redrives. Part of the catalog's behaviour at LevelMessageMoves.
const (
	// MaxMoveQueryBytes bounds the encoded query of a move.
	MaxMoveQueryBytes = 32 << 10
	// MaxMoveBatch bounds the messages of a batch.
	MaxMoveBatch = 1000
)

// MessageBatch names the messages that a move is about to copy. They may be in both queues until the next report.
type MessageBatch struct {
	Partition uint32
	// TargetPartitions is the number of partitions over which the batch is spread. A repeat after a growth of the
	// target must send each message to the same partition, where its dedup id is known.
	TargetPartitions uint32
	Ranges           []queue.AddressRange // ascending; none: there is no batch
}

// Equal says whether two batches have the same messages for the same partitions.
func (b MessageBatch) Equal(o MessageBatch) bool {
	return b.Partition == o.Partition && b.TargetPartitions == o.TargetPartitions && slices.Equal(b.Ranges, o.Ranges)
}

// Len returns the number of messages.
func (b MessageBatch) Len() (n uint64) {
	for _, r := range b.Ranges {
		n += uint64(r.Last-r.First) + 1
	}
	return n
}

// MessageMoveProgress is the part of a message move that its driver writes.
type MessageMoveProgress struct {
	// Step counts the reports.
	Step  uint64
	State TaskState
	// Total is how many messages the selection had at first, once they are Counted. Moved leaves out the Batch.
	Counted      bool
	Total, Moved uint64
	Batch        MessageBatch
	// Code and Problem say why the move waits or has failed; zero if it does neither.
	Code    code.Code
	Problem string
}

// MessageMoveSpec is what a caller has asked for, but for the addresses.
type MessageMoveSpec struct {
	Group              string // "": the source has no groups
	OnePartition       uint32 // the partition + 1; 0: all
	Query              string // an encoded tierq.v1.MessageQuery
	ToQueue            string
	ToQueueID          uint64
	ToGroup            string // "": all groups
	KeepDead, TakeHeld bool
	Rate               uint32 // messages a second; 0: no limit
}

// MessageMove is a task that moves messages of a queue to another queue or group.
type MessageMove struct {
	QueueID, ID uint64
	MessageMoveProgress
	MessageMoveSpec
	StartedMs uint64
	// Addresses ascend. Ends are the queue's last addresses at the start, by partition. A move that has ended has
	// neither, and no Query.
	Addresses, Ends []uint64
}

// StartMessageMove records a move as running. The same id again is OK. The command needs LevelMessageMoves. It is
// refused with MutationFenced if the group has an active move, and with LimitReached beyond MaxActiveTasks.
type StartMessageMove struct{ Move MessageMove }

// ReportMessageMove replaces the progress of an active move. It is refused with MutationFenced unless Step is the next
// one, so a driver that has been replaced cannot begin another batch. A move that is cancelling takes no new batch.
type ReportMessageMove struct {
	QueueID, ID uint64
	Progress    MessageMoveProgress
}

// CancelMessageMove asks a running move to end. It changes nothing in any other move.
type CancelMessageMove struct{ QueueID, ID uint64 }

func (s *State) startMessageMove(c *StartMessageMove) (bool, *refusal) {
	m := c.Move
	q, exists := s.d.queueByID(m.QueueID)
	have := s.d.messageMoves.at(m.QueueID)
	switch {
	case !s.d.reached(LevelMessageMoves):
		return false, refuse(code.InvalidArgument, "message moves need a catalog of level %d", LevelMessageMoves)
	case !exists:
		return false, refuse(code.UnknownQueue, "queue %d does not exist", m.QueueID)
	case indexOfMessageMove(have, m.ID) >= 0:
		return false, nil
	}
	if refused := cmp.Or(m.checkNew(), m.checkAlone(have), s.d.messageMoveRoom(q.Tenant)); refused != nil {
		return false, refused
	}
	m.MessageMoveProgress = MessageMoveProgress{State: TaskRunning}
	m.Addresses, m.Ends = slices.Clone(m.Addresses), slices.Clone(m.Ends)
	all, ended := []MessageMove{m}, 0
	for _, old := range have {
		if !old.State.Active() {
			ended++
		}
		if old.State.Active() || ended <= KeptRedrives {
			all = append(all, old)
		}
	}
	s.d.messageMoves.Set(m.QueueID, all)
	return true, nil
}

func indexOfMessageMove(all []MessageMove, id uint64) int {
	return slices.IndexFunc(all, func(m MessageMove) bool { return m.ID == id })
}

func (m MessageMove) checkNew() *refusal {
	switch {
	case m.ID == 0:
		return refuse(code.InvalidArgument, "a new move needs an id")
	case max(len(m.Group), len(m.ToQueue), len(m.ToGroup)) > queue.MaxNameBytes || len(m.Query) > MaxMoveQueryBytes ||
		len(m.Addresses) > MaxRedriveAddresses || len(m.Ends) > MaxPartitions:
		return refuse(code.InvalidArgument, "a name, the query or a list of a move is too long")
	}
	return nil
}

// checkAlone refuses a second move of one group, because both could copy the same message.
func (m MessageMove) checkAlone(others []MessageMove) *refusal {
	for _, o := range others {
		if o.State.Active() && o.Group == m.Group {
			return refuse(code.MutationFenced, "move %d is moving messages of the same group: wait, or cancel it", o.ID)
		}
	}
	return nil
}

func (d *data) messageMoveRoom(tenant string) *refusal {
	active := 0
	for _, m := range d.activeMessageMoves() {
		if q, _ := d.queueByID(m.QueueID); q.Tenant == tenant {
			active++
		}
	}
	if active >= MaxActiveTasks {
		return refuse(code.LimitReached, "tenant %s has %d running moves: wait, or cancel one", tenant, active)
	}
	return nil
}

func (s *State) reportMessageMove(c *ReportMessageMove) (bool, *refusal) {
	p := c.Progress
	m, ok := s.d.messageMove(c.QueueID, c.ID)
	switch begins := len(p.Batch.Ranges) > 0 && !p.Batch.Equal(m.Batch); {
	case !ok || !m.State.Active() || p.Step != m.Step+1 || begins && m.State == TaskCancelling:
		return false, refuse(code.MutationFenced, "move %d has changed", c.ID)
	case len(p.Batch.Ranges) > MaxMoveBatch || p.Batch.Len() > MaxMoveBatch:
		return false, refuse(code.InvalidArgument, "a batch has at most %d messages", MaxMoveBatch)
	case p.State.Active():
		p.State = m.State
	default:
		m.Query, m.Addresses, m.Ends = "", nil, nil
	}
	p.Batch.Ranges, p.Problem = slices.Clone(p.Batch.Ranges), p.Problem[:min(len(p.Problem), MaxRedriveText)]
	m.MessageMoveProgress = p
	s.d.putMessageMove(m)
	return true, nil
}

func (s *State) cancelMessageMove(c *CancelMessageMove) (bool, *refusal) {
	m, ok := s.d.messageMove(c.QueueID, c.ID)
	if !ok || m.State != TaskRunning {
		return false, nil
	}
	m.State = TaskCancelling
	s.d.putMessageMove(m)
	return true, nil
}

// putMessageMove replaces a move that exists.
func (d *data) putMessageMove(m MessageMove) {
	all := slices.Clone(d.messageMoves.at(m.QueueID))
	all[indexOfMessageMove(all, m.ID)] = m
	d.messageMoves.Set(m.QueueID, all)
}

// MessageMoves returns the active and the last moves out of a queue, newest first.
func (v *View) MessageMoves(queueID uint64) []MessageMove { return v.d.messageMoves.at(queueID) }

// MessageMove returns one of these.
func (v *View) MessageMove(queueID, id uint64) (MessageMove, bool) {
	return v.d.messageMove(queueID, id)
}

func (d *data) messageMove(queueID, id uint64) (MessageMove, bool) {
	all := d.messageMoves.at(queueID)
	if i := indexOfMessageMove(all, id); i >= 0 {
		return all[i], true
	}
	return MessageMove{}, false
}

// ActiveMessageMoves returns the moves that have not ended, by queue.
func (v *View) ActiveMessageMoves() []MessageMove { return v.d.activeMessageMoves() }

func (d *data) activeMessageMoves() (active []MessageMove) {
	for _, all := range d.messageMoves.Scan {
		for i := range all {
			if all[i].State.Active() {
				active = append(active, all[i])
			}
		}
	}
	return active
}
