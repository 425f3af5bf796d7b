package queue

import (
	"crypto/sha256"

	"github.com/tierq/tierq/queue/code"
)

// Enqueue appends publishes in list order.
//
// Refused as a whole: what Validate refuses; QueueRetired; Backpressure, if the command lacks room and more finished
// messages may be stored than one command can collect (collect.go).
// Refused per publish, nothing of it stored: ProducerEpochStale; ExpectedLastAddress (unless all its messages are
// duplicates); when atomic, the code of the first message that is refused.
// Refused per message: ProducerSeqInvalid, SeqExpired (below low), Backpressure (beyond the window), SeqGap
// (contiguous producers), TooLarge, DelayTooLong, QueueFull, LimitReached (no address left).
// A duplicate by (producer, seq) or dedup id answers the first address, and changes nothing but low.
// A message whose visible-at lies above the shard's clock is parked and enters the delayed index.
// A message that no group matches needs no room, from LevelKeep on (unmatched.go).
// A message with a priority gets its bit (priority.go). A schedule's publish has its own rules (apply_schedule.go),
// and so has a publish for one group (apply_return.go) or of whole letters (apply_whole.go).
//
// Version 1: as above. Version 3 also stores the Origin and the History of messages.

// useGrain is how exactly the last use of a producer is known. Part of the format.
const useGrain Stamp = 60 * 1000

// defaultLowDistance is how far below its greatest seq a producer without low remembers.
const defaultLowDistance = 1023

// enqueuer is one Enqueue being applied.
type enqueuer struct {
	*tx
	results []MessageResult // backing of all publishes' results
	head    []byte
	lookup  dedupLookup // the last one, until its id is written
	bits    []*changedBits
	free    reserve
	refer   referenceChoice
	latest  Stamp // Publish.Latest of the publish under way
	// historyCopied counts the bytes of the histories that this command has stored.
	historyCopied uint64
	// The schedules that this command has read.
	schedules map[string]*Schedule
}

// dedupLookup is what the store holds for a dedup id.
type dedupLookup struct {
	hash         dedupHash
	value        dedupValue
	found, valid bool
}

// producer is a producer that this command uses.
type producer struct {
	name    Producer
	v       *producerValue
	stored  bool
	usedAt  Stamp // as stored
	changed bool
}

func (t *tx) enqueue(c *Enqueue, r *Result) {
	if t.meta.Retired {
		t.meta.Counters.Refused += uint64(len(c.Publishes))
		r.Code = code.QueueRetired
		return
	}
	t.s.dedupFilter.step(t.s.shard, t.s.opts.DedupFilterBytes)
	t.unmatched = t.findUnmatched(c)
	others, free := t.roomForLetters(c)
	if t.r == t.b && t.s.needsRoom(c) && !t.makeRoom(others) {
		t.meta.Counters.Refused += uint64(len(c.Publishes))
		r.Code = code.Backpressure
		return
	}
	e := &enqueuer{tx: t, free: free}
	n := 0
	for i := range c.Publishes {
		n += len(c.Publishes[i].Messages)
	}
	e.results = make([]MessageResult, 0, n)
	r.Publishes = make([]PublishResult, len(c.Publishes))
	for i := range c.Publishes {
		r.Publishes[i] = e.publish(&c.Publishes[i])
		if r.Publishes[i].Code != code.OK {
			t.meta.Counters.Refused++
		}
	}
	e.writeProducers()
	e.writeBits()
}

func (e *enqueuer) publish(p *Publish) PublishResult {
	e.latest = p.Latest
	if p.Producer.Kind == ProducerSchedule {
		return e.fire(p)
	}
	if e.lacksGroup(p) {
		return PublishResult{Code: code.UnknownGroup, Last: e.meta.Last}
	}
	if p.Requeue {
		return e.requeue(p)
	}
	pr := e.producerOf(p)
	if pr != nil && e.stale(pr, p) {
		return PublishResult{Code: code.ProducerEpochStale, Last: e.meta.Last}
	}
	if c := e.precheck(p, pr); c != code.OK {
		return PublishResult{Code: c, Last: e.meta.Last}
	}
	if pr != nil {
		e.touch(pr, p)
	}
	from := len(e.results)
	for i := range p.Messages {
		e.results = append(e.results, e.message(p, &p.Messages[i], pr))
	}
	return PublishResult{Code: code.OK, Last: e.meta.Last, Messages: e.results[from:len(e.results):len(e.results)]}
}

// precheck decides about publishes that are refused as a whole, before anything changes.
func (e *enqueuer) precheck(p *Publish, pr *producer) code.Code {
	if !p.Atomic && !p.CheckLast {
		return code.OK
	}
	trial := e.trial(p, pr)
	room := e.meta.Counters
	fresh := false
	for i := range p.Messages {
		m := &p.Messages[i]
		_, duplicate, c := e.classify(p, m, trial)
		if c == code.OK && !duplicate {
			fresh = true
			c = e.admitOf(p, m, &room)
		}
		if c != code.OK && p.Atomic {
			return c
		}
		if c == code.OK && trial != nil {
			trial.record(m.Seq, 0, p.Low)
		}
	}
	if p.CheckLast && fresh && p.ExpectedLast != e.meta.Last {
		return code.ExpectedLastAddress
	}
	return code.OK
}

// trial is a copy of the producer's record as the publish would leave it before its first message.
func (e *enqueuer) trial(p *Publish, pr *producer) *producerValue {
	if pr == nil {
		return nil
	}
	v := *pr.v
	v.runs = append([]run(nil), pr.v.runs...)
	v.renew(p, e.meta.RecoveryNumber)
	return &v
}

// message appends one message, or says why not.
func (e *enqueuer) message(p *Publish, m *Message, pr *producer) MessageResult {
	var v *producerValue
	if pr != nil {
		v = pr.v
	}
	first, duplicate, c := e.classify(p, m, v)
	if c == code.OK && !duplicate {
		c = e.admitOf(p, m, &e.meta.Counters)
	}
	if c != code.OK {
		return MessageResult{Code: c}
	}
	if duplicate {
		e.meta.Counters.Duplicates++
	} else {
		first = e.append(p, m)
	}
	if pr != nil {
		v.record(m.Seq, first, p.Low)
		pr.changed = true
	}
	return MessageResult{Code: code.OK, Address: first, Duplicate: duplicate}
}

// classify tells a duplicate from a new message, and refuses seqs.
func (e *enqueuer) classify(p *Publish, m *Message, v *producerValue) (first Address, duplicate bool, c code.Code) {
	if v != nil {
		if first, ok := v.lookup(m.Seq); ok {
			return first, true, code.OK
		}
		if c := v.admits(m.Seq, p.Low, e.contiguous(p)); c != code.OK {
			return 0, false, c
		}
	}
	if len(m.DedupID) == 0 {
		return 0, false, code.OK
	}
	first, duplicate = e.duplicate(p, m)
	return first, duplicate, code.OK
}

func (e *enqueuer) contiguous(p *Publish) bool {
	if p.Producer.Kind == ProducerOutbox {
		return false
	}
	o := &e.meta.Options
	return p.Contiguous || o.StrictSequence || o.Ordering == OrderKey
}

// admit checks what a new message needs; count is what is stored, and is counted up.
func (e *enqueuer) admit(m *Message, count *Counters) code.Code {
	o, size := &e.meta.Options, uint64(m.Bytes())
	kept := &e.meta.UnmatchedKept
	messages, bytes := count.Messages-min(count.Messages, kept.Messages), count.Bytes-min(count.Bytes, kept.Bytes)
	switch {
	case len(m.Body) > int(o.MaxBodyBytes):
		return code.TooLarge
	case o.MaxDelayMs > 0 && m.VisibleAt > max(e.meta.Clock, e.stamp, e.latest)+Stamp(o.MaxDelayMs):
		return code.DelayTooLong
	case e.meta.Last >= MaxAddress:
		return code.LimitReached
	case e.unmatched[m]:
		return code.OK
	case bytes+size > o.MaxBytes, o.MaxMessages > 0 && messages+1 > o.MaxMessages:
		return code.QueueFull
	}
	if count != &e.meta.Counters {
		count.Bytes += size
		count.Messages++
	}
	return code.OK
}

// published is the time from which a new message ages.
func (e *enqueuer) published() Stamp { return max(e.now(), e.latest) }

// append stores a message of a publish.
func (e *enqueuer) append(p *Publish, m *Message) Address {
	h := messageHead{expiresAt: m.ExpiresAt, producer: p.Producer, seq: m.Seq, recipient: e.recipientOf(p)}
	if p.Whole && m.ExpiresAt != 0 {
		h.expiresAt = endOfLetter(m, e.published())
	} else if h.expiresAt == 0 && e.meta.Options.TTLMs > 0 {
		begin := e.published()
		if e.meta.FormatLevel >= LevelLife {
			begin = max(begin, m.VisibleAt)
		}
		h.expiresAt = begin + Stamp(e.meta.Options.TTLMs)
	}
	a := e.store(h, m)
	if len(m.DedupID) > 0 {
		e.remember(p.dedupOf(m), a, e.dedupWindow(p))
	}
	if p.Only != "" {
		e.keepFor(e.s.names[p.Only], a)
	}
	if p.Producer.Kind == ProducerNone {
		e.meta.Counters.NonIdempotent++
	}
	return a
}

// store writes a message under the next address. h has its end of life, producer, seq and recipient.
func (e *enqueuer) store(h messageHead, m *Message) Address {
	e.meta.Last++
	a, clock := e.meta.Last, e.now()
	h.size, h.stamp, h.key = uint64(m.Bytes()), e.published(), m.Key
	h.priority, h.origin = e.prioritize(a, m.Priority), []byte(m.Origin)
	if len(m.History) > 0 {
		e.putHistory(a, broughtAlong, m.History)
		e.historyCopied += uint64(len(m.History))
	}
	kind := byte(kindMessage)
	count := e.count(a)
	c := &e.meta.Counters
	if m.VisibleAt > clock {
		kind = kindParked
		h.visibleAt, h.flags = m.VisibleAt, messageDelayed
		e.b.Set(appendDelayedKey(e.key[:0], DelayedKey{m.VisibleAt, a}), delayedValue(h.priority))
		count.parked++
		count.parkedBytes += h.size
		count.delayed++
		c.Parked++
		c.Delayed++
		e.event.Delayed = true
	} else {
		count.messages++
		count.bytes += h.size
	}
	if h.expiresAt != 0 {
		e.lives.append(a, h.life().end)
		if e.meta.FormatLevel >= LevelCollect {
			e.meta.expiringTo = a
		}
	}
	e.head = h.put(e.head[:0])
	if key := appendKey1(e.key[:0], kind, uint64(a)); !e.setReference(key, m) {
		e.b.SetFunc(key, len(e.head)+tailLen(m), func(dst []byte) { fillMessage(dst, e.head, m) })
	}
	if mayGo, unmatched := e.unmatched[m]; unmatched {
		h.flags |= flagIf(!mayGo, messageDied) // only for the index, which keeps a letter
		e.keepUnmatched(a, &h)
	}
	e.noteStored(a, m)
	c.Messages++
	c.Bytes += h.size
	c.Published++
	c.PublishedBytes += h.size
	e.event.Appended = true
	return a
}

// dedup ids

func hashDedup(id []byte) dedupHash {
	sum := sha256.Sum256(id)
	return dedupHash(sum[:dedupHashBytes])
}

// duplicate finds the message that has the dedup id of a new one.
func (e *enqueuer) duplicate(p *Publish, m *Message) (Address, bool) {
	first, known := e.dedup(p.dedupOf(m))
	return first, known && (e.meta.UnmatchedKept.Total() == 0 || !e.replacesUnmatched(m, first))
}

// dedup finds the address that a dedup id stands for. Below LevelLife a clamped command knows every stored id.
func (e *enqueuer) dedup(h dedupHash) (Address, bool) {
	if a, ok := e.dedups[h]; ok {
		return a, true
	}
	v, ok := e.lookUpDedup(h)
	if e.meta.FormatLevel >= LevelLife {
		return v.address, ok && v.expiresAt > e.now() && !e.endedUnseen(v.address)
	}
	return v.address, ok && (e.clamped || v.expiresAt > e.meta.Clock)
}

// lookUpDedup reads the store once for a message, although classify and remember both ask.
func (e *enqueuer) lookUpDedup(h dedupHash) (dedupValue, bool) {
	if l := &e.lookup; !l.valid || l.hash != h {
		if *l = (dedupLookup{hash: h, valid: true}); e.s.dedupFilter.mayHave(h) {
			l.value, l.found = e.storedDedup(h)
		}
	}
	return e.lookup.value, e.lookup.found
}

func (t *tx) storedDedup(h dedupHash) (dedupValue, bool) {
	var v dedupValue
	ok, err := t.r.View(appendDedupKey(t.key[:0], h), v.decode)
	check(err)
	return v, ok
}

func (e *enqueuer) remember(h dedupHash, a Address, window Stamp) {
	if old, ok := e.lookUpDedup(h); ok { // run out or free, not yet forgotten
		e.b.Delete(appendDedupAgeKey(e.key[:0], old.expiresAt, h))
		e.dropUnseen(old.address)
	} else {
		e.newDedups++
		e.s.dedupFilter.add(h)
	}
	e.lookup.valid = false
	e.markUnseen(a)
	v := dedupValue{address: a, expiresAt: e.now() + window}
	e.b.Set(appendDedupKey(e.key[:0], h), v.encode(e.val[:0]))
	e.b.Set(appendDedupAgeKey(e.key[:0], v.expiresAt, h), nil)
	if e.dedups == nil {
		e.dedups = make(map[dedupHash]Address)
	}
	e.dedups[h] = a
}
