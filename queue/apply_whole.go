package queue

import (
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// A publish with Whole brings dead letters back as they were, from LevelKeep on.
//
//   - It drops nothing. It is refused with QueueFull instead, and in a queue that drops the oldest it leaves room for
//     the producers, whose next publish would otherwise drop in its place.
//   - VisibleAt is not held to the queue's longest delay, which the letter has passed before.
//   - ExpiresAt is the length of the life, which begins when the message is due: EndlessLife, or 0 for the queue's.
//
// With Requeue, each message is only a Seq: the address of a dead letter of the group Only. Apply copies the letter to
// a new address, and finishes the old one as exported. A message is refused with Skipped if there is no such letter or
// the letter is exporting, and every message behind a refused one gets the same code. One command does both the copy
// and the finish, so that the outbox cannot export the original too.

// EndlessLife is the length of a life without an end. Part of the format.
const EndlessLife = endless

// producersShare is the part of a limit that returning letters leave free in a queue that drops the oldest: a tenth.
// Part of the format.
const producersShare = 10

// LifeLength returns for how long the message lives once it is due, or EndlessLife.
func (m *StoredMessage) LifeLength() Stamp {
	l := lifeOf(m.Stamp, m.VisibleAt, m.ExpiresAt)
	if l.end == 0 {
		return EndlessLife
	}
	return max(l.end, l.begin+1) - l.begin
}

// ReturnLimits returns up to how many messages and bytes returning letters fill a partition. 0 messages is no limit.
func (o *QueueOptions) ReturnLimits() (messages, bytes uint64) {
	if o.Overflow != OverflowDropOldest {
		return o.MaxMessages, o.MaxBytes
	}
	less := func(limit uint64) uint64 { return limit - (max(limit, 1)-1)/producersShare }
	return less(o.MaxMessages), less(o.MaxBytes)
}

// reserve is room that returning letters must leave free.
type reserve struct{ messages, bytes uint64 }

func isWhole(p Publish) bool { return p.Whole }

// roomForLetters removes what nobody needs for the publishes with Whole. It returns the rest of the command, for which
// messages may be dropped, and the room that the letters must leave.
func (t *tx) roomForLetters(c *Enqueue) (others *Enqueue, free reserve) {
	if !slices.ContainsFunc(c.Publishes, isWhole) {
		return c, free
	}
	others = &Enqueue{Stamp: c.Stamp, Publishes: slices.DeleteFunc(slices.Clone(c.Publishes), isWhole)}
	if o := &t.meta.Options; o.Overflow == OverflowDropOldest {
		free.messages, free.bytes = others.load()
		if messages, bytes := o.ReturnLimits(); t.meta.WantedCounters().Messages > 0 || !c.hasOneMessage() {
			free.messages, free.bytes = free.messages+o.MaxMessages-messages, free.bytes+o.MaxBytes-bytes
		}
	}
	n, size := c.load()
	t.collectForRoom(n+free.messages, size+free.bytes+t.requeuedBytes(c), false) // Without room the letters wait.
	return others, free
}

// hasOneMessage lets a letter that is almost as large as the limit into an empty queue.
func (c *Enqueue) hasOneMessage() bool {
	return len(c.Publishes) == 1 && len(c.Publishes[0].Messages) == 1
}

// requeuedBytes is the size of the letters that a command may copy.
func (t *tx) requeuedBytes(c *Enqueue) (size uint64) {
	for _, p := range c.Publishes {
		for i := 0; p.Requeue && i < len(p.Messages) && size < maxRewriteBytes; i++ {
			if value, _, ok := t.stored(Address(p.Messages[i].Seq)); ok {
				h, err := readHead(value)
				check(err)
				size += h.size
			}
		}
	}
	return size
}

// admitOf is admit for a message of any publish.
func (e *enqueuer) admitOf(p *Publish, m *Message, count *Counters) code.Code {
	if !p.Whole {
		return e.admit(m, count)
	}
	if e.lacksRoom(m, count) {
		return code.QueueFull
	}
	due := *m
	due.VisibleAt = 0
	return e.admit(&due, count)
}

func (e *enqueuer) lacksRoom(letter *Message, count *Counters) bool {
	wanted := e.meta.UnmatchedKept.takenFrom(*count)
	return overflows(&e.meta.Options, &wanted, 1+e.free.messages, uint64(letter.Bytes())+e.free.bytes)
}

// endOfLetter returns the expires-at of a message whose ExpiresAt is the length of its life.
func endOfLetter(m *Message, now Stamp) Stamp {
	if end := max(now, m.VisibleAt) + m.ExpiresAt; end < MaxStamp {
		return end
	}
	return 0
}

func (p *Publish) validateRequeue() *code.Error {
	if !p.Whole || p.Only == "" || p.Atomic || p.CheckLast {
		return invalid("Requeue needs Whole and Only, and excludes Atomic and CheckLast")
	}
	for i := range p.Messages {
		m := &p.Messages[i]
		if m.Seq == 0 || m.Seq > Seq(MaxAddress) || m.Bytes()+len(m.DedupID)+len(m.Headers) > 0 ||
			len(m.Origin)+len(m.History) > 0 || m.VisibleAt != 0 || m.ExpiresAt != 0 || m.Priority != 0 {
			return invalid("Messages[%d]: with Requeue a message is only a Seq, which is an address", i)
		}
	}
	return nil
}

func (e *enqueuer) requeue(p *Publish) PublishResult {
	copied := func() uint64 { return e.meta.Counters.PublishedBytes + e.historyCopied }
	from, before := len(e.results), copied()
	r := MessageResult{Code: code.OK}
	for i := range p.Messages {
		switch {
		case r.Code != code.OK:
		case copied()-before >= maxRewriteBytes:
			r = MessageResult{Code: code.Skipped}
		default:
			r = e.requeueLetter(p, Address(p.Messages[i].Seq))
		}
		e.results = append(e.results, r)
	}
	return PublishResult{Code: code.OK, Last: e.meta.Last, Messages: slices.Clip(e.results[from:])}
}

func (e *enqueuer) requeueLetter(p *Publish, a Address) MessageResult {
	id := e.s.names[p.Only]
	record, dead, err := e.r.Get(appendGroupAddressKey(e.key[:0], kindDead, id, a))
	if check(err); !dead {
		return MessageResult{Code: code.Skipped}
	}
	d, err := readDead(a, record)
	if check(err); d.ExportState >= ExportExporting {
		return MessageResult{Code: code.Skipped}
	}
	value, _, _ := e.stored(a)
	s, err := readMessage(a, true, value)
	check(err)
	m := Message{Key: s.Key, Headers: s.Headers, Body: s.Body, Priority: s.Priority, VisibleAt: s.VisibleAt,
		ExpiresAt: s.LifeLength(), Origin: e.originOf(&s), History: wholeHistory(e.r, &e.meta.history, a, id)}
	switch {
	case e.meta.Last >= MaxAddress:
		return MessageResult{Code: code.LimitReached}
	case !e.onlyNeededBy(id, a) && e.lacksRoom(&m, &e.meta.Counters):
		return MessageResult{Code: code.QueueFull}
	}
	g := e.edit(id)
	e.dropDead(g, a)
	g.c.Exported++
	e.finish(g, a)
	e.releaseParked(a, value)
	e.lives.touched.add(a, a)
	e.event.Exports = append(slices.DeleteFunc(e.event.Exports, func(x GroupID) bool { return x == id }), id)
	to := e.append(p, &m)
	e.movedHere(a, p.Only, to)
	return MessageResult{Code: code.OK, Address: to}
}

// onlyNeededBy says whether a message gives its room back when one group finishes it.
func (t *tx) onlyNeededBy(id GroupID, a Address) bool {
	return t.meta.Options.Mode == ModeWork && a > t.kept() &&
		!slices.ContainsFunc(t.liveGroups(), func(other GroupID) bool {
			g := t.group(other)
			return other != id && g.owns(a, t.meta.Last) && !t.isFinished(g, a)
		})
}
