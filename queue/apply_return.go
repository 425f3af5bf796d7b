package queue

import (
	"crypto/sha256"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// A letter returns from a dead-letter queue in two commands, from LevelLimits on: a publish with Only in its source,
// and a Retention with Remove in the dead-letter queue.
//
// The publish is refused with UnknownGroup unless the group exists. Every other group counts its messages as skipped,
// and the group's own filter does not apply. Its dedup ids are apart from those of other publishes, and are known for
// ReturnDedupMs whatever the queue's window.

// ReturnDedupMs is for how long a returned letter is not stored again. Part of the format.
const ReturnDedupMs = Day

// returns says whether a command changes groups, and so must read its own writes.
func (c *Enqueue) returns() bool {
	return slices.ContainsFunc(c.Publishes, func(p Publish) bool { return p.Only != "" || p.Whole })
}

func (p *Publish) validateOnly() *code.Error {
	switch {
	case p.Whole && p.Producer.Kind != ProducerNone:
		return invalid("Whole excludes a Producer")
	case p.Only == "":
		return nil
	case p.Only != DefaultGroup && !ValidName(p.Only):
		return invalid("Only is no name of a group")
	case p.Producer.Kind != ProducerNone:
		return invalid("Only excludes a Producer")
	case !p.Whole && slices.ContainsFunc(p.Messages, func(m Message) bool { return m.VisibleAt != 0 }):
		return invalid("Only excludes VisibleAt")
	}
	return nil
}

// dedupOf returns the key of a message's dedup id. No producer can take the key of a returned letter.
func (p *Publish) dedupOf(m *Message) dedupHash {
	if p.Only == "" {
		return hashDedup(m.DedupID)
	}
	sum := sha256.Sum256(m.DedupID)
	return dedupHash(sum[len(sum)-dedupHashBytes:])
}

func (e *enqueuer) dedupWindow(p *Publish) Stamp {
	if p.Only == "" && !p.Whole {
		return Stamp(e.meta.Options.DedupMs)
	}
	return Stamp(max(e.meta.Options.DedupMs, ReturnDedupMs))
}

func (e *enqueuer) lacksGroup(p *Publish) bool { return p.Only != "" && e.s.names[p.Only] == 0 }

// keepFor leaves a new message to one group.
//
// If the group has a filter, the message gets an empty retry state, because filters never exclude a message with retry
// state.
func (e *enqueuer) keepFor(only GroupID, a Address) {
	for _, id := range e.liveGroups() {
		switch g := e.group(id); {
		case !g.owns(a, e.meta.Last):
		case id != only:
			g = e.edit(id)
			e.finish(g, a)
			g.c.Skipped++
		case g.sifts(): // No filter keeps out a message that has a retry state.
			v := retryValue{RetryState: RetryState{Change: 1}}
			e.b.Set(appendGroupAddressKey(e.key[:0], kindRetry, id, a), v.encode(e.val[:0]))
			e.edit(id).c.Retrying++
		}
	}
}

// removeAll purges single messages. Each answer is AckDone, or AckAlready if the message is not stored.
func (t *tx) removeAll(list []Address) (states []AckState) {
	for _, a := range list {
		value, parked, ok := t.storedHead(a)
		if !ok {
			states = append(states, AckAlready)
			continue
		}
		h, err := readHead(value)
		check(err)
		t.finishForAll(a, func(c *GroupCounters) { c.Purged++ })
		t.deleteMessage(a, parked, &h)
		t.meta.Counters.Purged++
		t.event.Redrive = true
		t.event.Delayed = t.event.Delayed || h.flags&messageDelayed != 0
		states = append(states, AckDone)
	}
	return states
}
