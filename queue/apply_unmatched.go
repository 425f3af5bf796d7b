package queue

import "github.com/tierq/tierq/queue/code"

// UnmatchedChange is one bounded step on the messages that no group has matched. It needs LevelKeep, and a repeat is
// harmless.
//
// With a Group, the step recovers those of the listed messages that are unmatched, and that the group's present filter
// matches. Each is stored anew, with its due time and a new life of the same length. Another group gets the new message
// if its filter matches too and its start covers the old one. Result.Acks has AckDone or AckAlready for each address,
// and ends early after maxRewriteBytes or at a message that a group has yet to sift. Refused: UnknownGroup,
// QueueRetired, and LimitReached if no address is left.
//
// From LevelEnds on, the step also recovers a listed message that an earlier filter of the group has skipped, although
// another group has matched it. Only this group gets the copy, which needs room in the queue (recovered.go). If there
// is none, Result.Acks ends with AckUnknown.
//
// Without a Group, the step evicts the oldest messages until their charge is at most KeepBytes.
type UnmatchedChange struct {
	Group     GroupID
	Recover   []Address // at most MaxHousekeeping
	KeepBytes uint64
}

func (c *UnmatchedChange) append(dst []byte) []byte {
	return appendUint(appendAddresses(appendUint(dst, c.Group), c.Recover), c.KeepBytes)
}

func (d *decoder) unmatchedChange() *UnmatchedChange {
	return &UnmatchedChange{Group: GroupID(d.uint64("group")), Recover: d.addresses("recover"),
		KeepBytes: d.uint64("keep bytes")}
}

// validate takes the length of Retention.Remove, whose answers share Result.Acks.
func (c *UnmatchedChange) validate(removals int) *code.Error {
	switch {
	case c == nil:
		return nil
	case len(c.Recover)+removals > MaxHousekeeping:
		return tooMany(uint64(len(c.Recover)+removals), "Unmatched.Recover and Remove")
	case c.Group == 0 && len(c.Recover) > 0:
		return invalid("Unmatched.Recover needs a Group")
	}
	return allReal("Unmatched.Recover", c.Recover)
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
		t.collectForRoom(0, 0, false)
	}
	switch {
	case c == nil:
		t.evictDue()
	case c.Group == 0:
		t.evictWhile(func() bool { return t.meta.UnmatchedKept.Charge() > c.KeepBytes })
	default:
		r.Acks = t.recoverMakingRoom(c.Group, c.Recover)
	}
}

// recoverMakingRoom tries again if a copy lacks room, because finished messages must not be the reason.
func (t *tx) recoverMakingRoom(id GroupID, list []Address) []AckState {
	states, lacking := t.recoverUnmatched(&UnmatchedChange{Group: id, Recover: list})
	last := len(states) - 1
	if last < 0 || states[last] != AckUnknown {
		return states
	}
	if !t.collectForRoom(1, lacking, false) {
		return states[:last] // The next command goes on collecting.
	}
	again, _ := t.recoverUnmatched(&UnmatchedChange{Group: id, Recover: list[last : last+1]})
	return append(states[:last], again...)
}

// recoverUnmatched also returns the size of the copy that has lacked room.
func (t *tx) recoverUnmatched(c *UnmatchedChange) (states []AckState, lacking uint64) {
	e, read := &enqueuer{tx: t}, 0
	defer e.writeBits()
	judged, history := t.judgedTo(), loadFilterHistory(t.r, c.Group)
	var message candidate
	for i, a := range c.Recover {
		if a > judged || read >= maxRewriteBytes {
			break
		}
		states = append(states, AckAlready)
		g, unmatched := t.group(c.Group), t.isUnmatched(a) && t.finishedByAll(a)
		if !unmatched && (a <= g.start || a > history.last() || !t.isFinished(g, a)) {
			continue
		}
		value, parked, ok := t.stored(a)
		if !ok {
			continue
		}
		old, err := readMessage(a, parked, value)
		check(err)
		message.read(value)
		switch read += old.Bytes(); {
		case t.expired(&message.head):
		case unmatched && g.present.match(&message):
			e.skipFor(e.renew(&old, message.head), func(g *group) bool { return g.id != c.Group && a <= g.start })
			states[i] = AckDone
		case !history.mayRecover(t.r, &t.meta, g, a, &message):
		case e.copyFor(c.Group, &old, message.head):
			states[i] = AckDone
		default:
			states[i] = AckUnknown
			return states, message.head.size
		}
	}
	return states, 0
}

// renew replaces a message that every group has finished by a copy under the next address.
func (e *enqueuer) renew(old *StoredMessage, h messageHead) Address {
	e.dropUnseen(old.Address) // Its dedup id stays known.
	old.History = storedHistory(e.r, &e.meta.history, old.Address, broughtAlong)
	e.deleteMessage(old.Address, old.Parked, &h)
	e.meta.Counters.Reclaimed++
	a := e.storeAnew(old, h, recipient{})
	e.movedHere(old.Address, "", a)
	return a
}

// storeAnew stores a copy of a message, with its due time and a new life of the same length.
func (e *enqueuer) storeAnew(old *StoredMessage, h messageHead, to recipient) Address {
	end := h.life().from(max(e.now(), h.visibleAt)).end
	return e.store(messageHead{expiresAt: end, producer: h.producer, seq: h.seq, recipient: to},
		&Message{Key: old.Key, VisibleAt: old.VisibleAt, Priority: old.Priority, Headers: old.Headers, Body: old.Body,
			Origin: e.originOf(old), History: old.History})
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
