package queue

import "github.com/tierq/tierq/queue/code"

// UnmatchedChange is one bounded step on the messages that no group has matched. It needs LevelKeep, and a repeat is
// harmless.
//
// With a Group, the step recovers the messages of From..To that the group's present filter matches. Each is stored
// anew, in address order, with its due time and a new life of the same length. Another group gets the new message if
// its filter matches too and its start covers the old one. Result.Publishes[0] has the new addresses, and in Last the
// address to go on from, or 0 at the end. Refused: UnknownGroup, QueueRetired, and LimitReached without addresses.
//
// Without a Group, the step evicts the oldest messages until their charge is at most KeepBytes.
type UnmatchedChange struct {
	Group     GroupID
	From, To  Address
	KeepBytes uint64
}

func (c *UnmatchedChange) append(dst []byte) []byte {
	return appendUint(appendUint(appendUint(appendUint(dst, c.Group), c.From), c.To), c.KeepBytes)
}

func (d *decoder) unmatchedChange() *UnmatchedChange {
	return &UnmatchedChange{Group: GroupID(d.uint64("group")), From: d.address("from"), To: d.address("to"),
		KeepBytes: d.uint64("keep bytes")}
}

func (c *UnmatchedChange) validate() *code.Error {
	if c == nil {
		return nil
	}
	return firstRefusal(addressBound("Unmatched.From", c.From), addressBound("Unmatched.To", c.To))
}

func (t *tx) mayChangeUnmatched(c *UnmatchedChange) code.Code {
	switch {
	case c == nil || c.Group == 0:
	case t.group(c.Group) == nil:
		return code.UnknownGroup
	case t.meta.Retired:
		return code.QueueRetired
	case t.meta.Last > MaxAddress-MaxHousekeeping:
		return code.LimitReached
	}
	return code.OK
}

// tendUnmatched evicts what is due, and applies a change, which may be nil.
func (t *tx) tendUnmatched(c *UnmatchedChange, r *Result) {
	if t.meta.crowded() {
		t.collectForRoom(0, 0)
	}
	switch {
	case c == nil:
		t.evictDue()
	case c.Group == 0:
		t.evictWhile(func() bool { return t.meta.UnmatchedKept.Charge() > c.KeepBytes })
	default:
		r.Publishes = []PublishResult{t.recoverUnmatched(c)}
	}
}

func (t *tx) recoverUnmatched(c *UnmatchedChange) PublishResult {
	e, result := &enqueuer{tx: t}, PublishResult{Code: code.OK}
	defer e.writeBits()
	sifted, _, _ := siftSpan(t.allGroups(), t.meta.Last)
	var message candidate
	var read, readBytes, written int
	for a := range unmatchedIn(t.r, &t.meta, c.From, c.To) {
		if a > sifted || read == MaxHousekeeping || readBytes >= maxReadBytes || written >= maxRewriteBytes {
			result.Last = a
			break
		}
		value, parked, _ := t.stored(a)
		old, err := readMessage(a, parked, value)
		check(err)
		message.read(value)
		read, readBytes = read+1, readBytes+len(value)
		if !t.group(c.Group).present.match(&message) || t.expired(&message.head) || !t.finishedByAll(a) {
			continue
		}
		renewed := e.renew(&old, message.head)
		e.skipFor(renewed, func(g *group) bool { return g.id != c.Group && a <= g.start })
		result.Messages = append(result.Messages, MessageResult{Code: code.OK, Address: renewed})
		written += len(value)
	}
	return result
}

// renew replaces a message that every group has finished by a copy under the next address.
func (e *enqueuer) renew(old *StoredMessage, h messageHead) Address {
	e.dropUnseen(old.Address) // Its dedup id stays known.
	e.deleteMessage(old.Address, old.Parked, &h)
	e.meta.Counters.Reclaimed++
	end := h.life().from(max(e.now(), h.visibleAt)).end
	return e.store(messageHead{expiresAt: end, producer: h.producer, seq: h.seq},
		&Message{Key: old.Key, VisibleAt: old.VisibleAt, Priority: old.Priority, Headers: old.Headers, Body: old.Body})
}

// skipFor finishes a new message for some groups.
func (e *enqueuer) skipFor(a Address, skips func(*group) bool) {
	for _, id := range e.liveGroups() {
		if skips(e.group(id)) {
			g := e.edit(id)
			e.finish(g, a)
			g.c.Skipped++
		}
	}
}
