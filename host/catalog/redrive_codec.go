package catalog

import (
	"slices"

	"github.com/tierq/tierq/queue/code"
)

func (*StartRedrive) tag() uint8   { return tagStartRedrive }
func (*ReportRedrives) tag() uint8 { return tagReportRedrives }

func (c *ReportRedrives) encode(e *encoder) { encodeEach(e, c.Reports, e.redriveProgress) }

func (c *StartRedrive) encode(e *encoder) {
	if e.redrive(c.Redrive); c.Redrive.hasFormer() {
		e.formerOwner(c.Redrive)
	}
}

func (d *decoder) startRedrive() *StartRedrive {
	c := &StartRedrive{Redrive: d.redrive()}
	if d.err == nil && len(d.b) > 0 {
		if c.Redrive.Former = d.formerOwner(); !c.Redrive.hasFormer() {
			d.err = errMalformed
		}
	}
	return c
}

// The least lengths of the records.
const (
	redriveProgressBytes = 8 + 8 + 1 + 1 + 3*8 + 4 + 8 + 2 + 4
	redriveBytes         = redriveProgressBytes + 4 + 4 + 8 + 4 + 4 + 8 + 8 + 4 + 8 + 3*4
)

func (e *encoder) redriveProgress(p RedriveProgress) {
	e.u64(p.QueueID)
	e.u64(p.ID)
	e.u8(uint8(p.State))
	e.bool(p.Counted)
	e.u64(p.Matched)
	e.u64(p.Redriven)
	e.u64(p.Skipped)
	e.u32(p.Part)
	e.u64(p.From)
	e.u16(uint16(p.Code))
	e.str(p.Problem)
}

func (d *decoder) redriveProgress() RedriveProgress {
	p := RedriveProgress{
		QueueID: d.u64(), ID: d.u64(), State: TaskState(d.u8()), Counted: d.bool(), Matched: d.u64(), Redriven: d.u64(),
		Skipped: d.u64(), Part: d.u32(), From: d.u64(), Code: code.Code(d.u16()), Problem: d.str(),
	}
	if p.State < TaskRunning || p.State > TaskFailed {
		d.err = errMalformed
	}
	return p
}

func (e *encoder) redrive(r Redrive) {
	e.redriveProgress(r.RedriveProgress)
	e.str(r.Group)
	e.str(r.DeadLetterQueue)
	e.u64(r.DeadLetterQueueID)
	e.u32(r.OnePartition)
	e.str(r.ReasonPrefix)
	e.u64(r.OlderMs)
	e.u64(r.Limit)
	e.u32(r.Rate)
	e.u64(r.StartedMs)
	for _, addresses := range [...][]uint64{r.Addresses, r.Ends, r.MovedEnds} {
		encodeEach(e, addresses, e.u64)
	}
}

func (d *decoder) redrive() Redrive {
	return Redrive{
		RedriveProgress: d.redriveProgress(),
		RedriveSpec: RedriveSpec{
			Group: d.str(), DeadLetterQueue: d.str(), DeadLetterQueueID: d.u64(), OnePartition: d.u32(),
			ReasonPrefix: d.str(), OlderMs: d.u64(), Limit: d.u64(), Rate: d.u32(),
		},
		StartedMs: d.u64(),
		Addresses: decodeEach(d, 8, d.u64), Ends: decodeEach(d, 8, d.u64), MovedEnds: decodeEach(d, 8, d.u64),
	}
}

// redrivesOfQueue reads one record of the section of redrives into out, and returns the queue's id.
func (d *decoder) redrivesOfQueue(out *data) uint64 {
	all := decodeEach(d, redriveBytes, d.redrive)
	if len(all) == 0 {
		d.err = errMalformed
		return 0
	}
	out.redrives.Set(all[0].QueueID, all)
	return all[0].QueueID
}

func (r Redrive) hasFormer() bool { return r.Former != FormerOwner{} }

func (e *encoder) formerOwner(r Redrive) {
	e.str(r.Former.Queue)
	e.str(r.Former.Group)
}

func (d *decoder) formerOwner() FormerOwner { return FormerOwner{Queue: d.str(), Group: d.str()} }

// encodedFormerOwners is the section that has the former owner of each redrive of a queue, if any of them names one.
func (d *data) encodedFormerOwners() []byte {
	byQueue := map[uint64][]Redrive{}
	for id, all := range d.redrives.Scan {
		if slices.ContainsFunc(all, Redrive.hasFormer) {
			byQueue[id] = all
		}
	}
	return list(byQueue, func(e *encoder, id uint64, all []Redrive) { e.u64(id); encodeEach(e, all, e.formerOwner) })
}

// formerOwnersOfQueue reads one record of that section into out, and returns the queue's id.
func (d *decoder) formerOwnersOfQueue(out *data) uint64 {
	id, owners := d.u64(), decodeEach(d, 4+4, d.formerOwner)
	all := out.redrives.at(id)
	for i := range min(len(all), len(owners)) {
		all[i].Former = owners[i]
	}
	if len(all) != len(owners) || !slices.ContainsFunc(all, Redrive.hasFormer) {
		d.err = errMalformed
	}
	return id
}
