package catalog

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func (*StartMessageMove) tag() uint8  { return tagStartMessageMove }
func (*ReportMessageMove) tag() uint8 { return tagReportMessageMove }
func (*CancelMessageMove) tag() uint8 { return tagCancelMessageMove }

func (c *StartMessageMove) encode(e *encoder) { e.messageMove(c.Move) }

func (c *ReportMessageMove) encode(e *encoder) {
	e.u64(c.QueueID)
	e.u64(c.ID)
	e.messageMoveProgress(c.Progress)
}

func (c *CancelMessageMove) encode(e *encoder) {
	e.u64(c.QueueID)
	e.u64(c.ID)
}

// The least lengths of the records.
const (
	messageMoveProgressBytes = 8 + 1 + 1 + 8 + 8 + 3*4 + 2 + 4
	messageMoveBytes         = 8 + 8 + messageMoveProgressBytes + 4*4 + 8 + 4 + 1 + 1 + 4 + 8 + 2*4
)

func (e *encoder) messageMoveProgress(p MessageMoveProgress) {
	e.u64(p.Step)
	e.u8(uint8(p.State))
	e.bool(p.Counted)
	e.u64(p.Total)
	e.u64(p.Moved)
	e.u32(p.Batch.Partition)
	e.u32(p.Batch.TargetPartitions)
	encodeEach(e, p.Batch.Ranges, func(r queue.AddressRange) {
		e.u64(uint64(r.First))
		e.u64(uint64(r.Last))
	})
	e.u16(uint16(p.Code))
	e.str(p.Problem)
}

func (d *decoder) messageMoveProgress() MessageMoveProgress {
	p := MessageMoveProgress{
		Step: d.u64(), State: TaskState(d.u8()), Counted: d.bool(), Total: d.u64(), Moved: d.u64(),
		Batch: MessageBatch{Partition: d.u32(), TargetPartitions: d.u32(), Ranges: decodeEach(d, 16, d.addressRange)},
		Code:  code.Code(d.u16()), Problem: d.str(),
	}
	if p.State < TaskRunning || p.State > TaskFailed {
		d.err = errMalformed
	}
	return p
}

func (d *decoder) addressRange() queue.AddressRange {
	r := queue.AddressRange{First: queue.Address(d.u64()), Last: queue.Address(d.u64())}
	if r.First > r.Last || r.Last > queue.MaxAddress {
		d.err = errMalformed
	}
	return r
}

func (e *encoder) messageMove(m MessageMove) {
	e.u64(m.QueueID)
	e.u64(m.ID)
	e.messageMoveProgress(m.MessageMoveProgress)
	e.str(m.Group)
	e.u32(m.OnePartition)
	e.str(m.Query)
	e.str(m.ToQueue)
	e.u64(m.ToQueueID)
	e.str(m.ToGroup)
	e.bool(m.KeepDead)
	e.bool(m.TakeHeld)
	e.u32(m.Rate)
	e.u64(m.StartedMs)
	encodeEach(e, m.Addresses, e.u64)
	encodeEach(e, m.Ends, e.u64)
}

func (d *decoder) messageMove() MessageMove {
	return MessageMove{
		QueueID: d.u64(), ID: d.u64(), MessageMoveProgress: d.messageMoveProgress(),
		MessageMoveSpec: MessageMoveSpec{
			Group: d.str(), OnePartition: d.u32(), Query: d.str(), ToQueue: d.str(), ToQueueID: d.u64(),
			ToGroup: d.str(), KeepDead: d.bool(), TakeHeld: d.bool(), Rate: d.u32(),
		},
		StartedMs: d.u64(), Addresses: decodeEach(d, 8, d.u64), Ends: decodeEach(d, 8, d.u64),
	}
}

// messageMovesOfQueue reads one record of the section of message moves into out, and returns the queue's id.
func (d *decoder) messageMovesOfQueue(out *data) uint64 {
	all := decodeEach(d, messageMoveBytes, d.messageMove)
	if len(all) == 0 {
		d.err = errMalformed
		return 0
	}
	out.messageMoves.Set(all[0].QueueID, all)
	return all[0].QueueID
}
