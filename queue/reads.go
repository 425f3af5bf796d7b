package queue

import (
	"crypto/sha256"
	"hash"

	"github.com/tierq/tierq/queue/store"
)

var _ Reader = (*QueueStateMachine)(nil)

// view is the state at one applied index. Close it.
type view struct {
	meta  metaValue
	group *group // nil unless asked for and found
	gone  *rangeSet
	snap  *store.Snapshot
}

// view takes a view, with one group or none.
func (s *QueueStateMachine) view(id GroupID) *view { return s.viewBy(id, s.shard.Snapshot) }

// shortView is a cheaper view for a read of bounded length that waits for nothing.
func (s *QueueStateMachine) shortView(id GroupID) *view { return s.viewBy(id, s.shard.ReadSnapshot) }

func (s *QueueStateMachine) viewBy(id GroupID, snapshot func() *store.Snapshot) *view {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return &view{meta: s.meta, group: s.groups[id], gone: s.gone, snap: snapshot()}
}

func (v *view) close() { _ = v.snap.Close() }

// Meta implements Reader.
func (s *QueueStateMachine) Meta() Meta {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.meta.Meta
}

// ReadStats implements Reader.
func (s *QueueStateMachine) ReadStats() (Meta, []GroupInfo) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	infos := make([]GroupInfo, 0, len(s.ids))
	for _, id := range s.ids {
		infos = append(infos, s.groups[id].info(&s.meta))
	}
	return s.meta.Meta, infos
}

// Groups implements Reader.
func (s *QueueStateMachine) Groups() []GroupInfo {
	_, infos := s.ReadStats()
	return infos
}

// Group implements Reader.
func (s *QueueStateMachine) Group(id GroupID) (GroupInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[id]
	if g == nil {
		return GroupInfo{}, false
	}
	return g.info(&s.meta), true
}

// GroupByName implements Reader.
func (s *QueueStateMachine) GroupByName(name string) (GroupInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[s.names[name]]
	if g == nil {
		return GroupInfo{}, false
	}
	return g.info(&s.meta), true
}

// Watermark returns a copy of a group's watermark.
func (s *QueueStateMachine) Watermark(id GroupID) (Watermark, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[id]
	if g == nil {
		return Watermark{}, false
	}
	return g.wm, true
}

// Checkpoint returns the id of the last checkpoint, 0 for none.
func (s *QueueStateMachine) Checkpoint() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.meta.checkpoint
}

// Message implements Reader.
func (s *QueueStateMachine) Message(a Address) (m StoredMessage, ok bool, err error) {
	for _, kind := range [...]byte{kindMessage, kindParked, kindMessage} { // it may be parked in between
		ok, err = s.shard.View(appendKey1(nil, kind, uint64(a)), func(v []byte) (err error) {
			m, err = readMessage(a, kind == kindParked, v)
			return err
		})
		if ok || err != nil {
			s.lengthen(&m)
			return m, ok, err
		}
	}
	return StoredMessage{}, false, nil
}

// Bytes is what a message counts for in every limit: body, key, and names and values of its headers.
func (m *StoredMessage) Bytes() int {
	return (&Message{Key: m.Key, Headers: m.Headers, Body: m.Body}).Bytes()
}

// messageWalk reads the first message by its key: often there is no other. For those behind it one iterator is cheaper than to search every
// table for each.
type messageWalk struct {
	s       *QueueStateMachine
	started bool
	inline  keyCursor
	parked  keyCursor
}

// Messages implements Reader.
func (s *QueueStateMachine) Messages() MessageReader { return &messageWalk{s: s} }

// Message implements MessageReader.
func (w *messageWalk) Message(a Address) (m StoredMessage, ok bool, err error) {
	if !w.started {
		w.started = true
		return w.s.Message(a)
	}
	defer recoverFault(&err)
	if w.inline.r == nil {
		w.inline = keyCursor{r: w.s.shard, prefix: []byte{kindMessage}, some: true}
		w.parked = keyCursor{r: w.s.shard, prefix: []byte{kindParked}, some: true, reach: lookupReach}
	}
	switch {
	case w.inline.has(a):
		var value []byte
		value, err = w.inline.it.TakeValue()
		check(err)
		m, err = takeMessage(a, false, value)
	case w.parked.has(a):
		m, err = readMessage(a, true, w.parked.value())
	default:
		return w.s.Message(a) // gone, or younger than the iterators
	}
	w.s.lengthen(&m)
	return m, err == nil, err
}

// Close implements MessageReader.
func (w *messageWalk) Close() {
	w.inline.close()
	w.parked.close()
}

// Finished implements Reader.
func (s *QueueStateMachine) Finished(id GroupID, a Address) (finished bool, err error) {
	defer recoverFault(&err)
	v := s.view(id)
	defer v.close()
	g := v.group
	switch {
	case g == nil || a > v.meta.Last:
		return false, nil
	case a <= g.start || a < g.next[laneOf(a)]:
		return true, nil
	}
	done, away := rangeCursor{r: v.snap, seen: g.done.writes}, rangeCursor{r: v.snap, seen: v.gone.writes}
	defer done.Close()
	defer away.Close()
	if _, ok := g.done.covering(&done, a); ok {
		return true, nil
	}
	_, ok := v.gone.covering(&away, a)
	return ok, nil
}

// lister walks unfinished messages of a group.
type lister struct {
	*view
	walk   *unfinished
	inline keyCursor
	parked keyCursor
	retry  keyCursor
	lease  keyCursor
	dead   keyCursor
	keys   bool // describe gives keys

	candidate    candidate
	refusedBytes int // of the messages that the group's filter has refused
}

func (v *view) lister() *lister {
	g := v.group
	return &lister{view: v, walk: newUnfinished(v.snap, g, v.gone, v.meta.Last),
		inline: keyCursor{r: v.snap, prefix: []byte{kindMessage}, some: true},
		parked: keyCursor{r: v.snap, prefix: []byte{kindParked}, some: v.meta.Counters.Parked > 0},
		retry:  groupCursorOf(v.snap, kindRetry, g.id, g.c.Retrying > 0),
		lease:  groupCursorOf(v.snap, kindLease, g.id, g.c.Leased > 0),
		dead:   groupCursorOf(v.snap, kindDead, g.id, g.c.Dead > 0),
		keys:   v.meta.Options.Ordering == OrderKey || g.config.ByKey(),
	}
}

func (l *lister) cursors() [5]*keyCursor {
	return [...]*keyCursor{&l.inline, &l.parked, &l.retry, &l.lease, &l.dead}
}

func (l *lister) close() {
	l.walk.close()
	for _, c := range l.cursors() {
		c.close()
	}
}

// maxListSteps bounds what a list call looks at beside what it returns.
const maxListSteps = 16 << 10

// lookupReach is how far a list of one message looks ahead for keys. A home asks so for each redriven message, and a
// search without a bound would walk each time over the deleted keys of all the others.
const lookupReach = 16

// usualPage bounds the room that a list makes before it knows how much it will find.
const usualPage = 256

// Deliverables implements Reader. Besides the limit a call looks at no more than maxListSteps addresses and
// 8 MiB of messages, so it may return fewer than limit, even none, and an address to go on from.
func (s *QueueStateMachine) Deliverables(id GroupID, from Address, limit int, withParked bool) (list []Deliverable, next Address, err error) {
	return s.list(id, from, limit, func(l *lister, a Address) (Deliverable, bool) { return l.deliverable(a, withParked) })
}

func (s *QueueStateMachine) list(id GroupID, from Address, limit int, pick func(*lister, Address) (Deliverable, bool)) (list []Deliverable, next Address, err error) {
	defer recoverFault(&err)
	v := s.shortView(id)
	defer v.close()
	if v.group == nil {
		return nil, 0, nil
	}
	l := v.lister()
	defer l.close()
	if limit == 1 {
		for _, c := range l.cursors() {
			c.reach = lookupReach
		}
	}
	for steps, size := 0, 0; ; steps++ {
		a, ok := l.walk.next(from)
		if !ok {
			return list, 0, nil
		}
		if len(list) >= limit || steps >= maxListSteps+limit || size+l.refusedBytes >= maxReadBytes {
			return list, a, nil
		}
		if d, ok := pick(l, a); ok {
			if list == nil {
				list = make([]Deliverable, 0, min(uint64(limit), uint64(v.meta.Last-a)+1, usualPage))
			}
			list, size = append(list, d), size+d.Size
		}
		from = a + 1
	}
}

// deliverable describes an unfinished address unless it is dead, refused by the group's filter, or parked when those
// are not wanted.
func (l *lister) deliverable(a Address, withParked bool) (Deliverable, bool) {
	parked := a <= l.meta.Line || !l.inline.has(a) // A search below the line would walk over all that was reclaimed.
	if parked && !withParked || l.dead.has(a) || l.refuses(a, parked) {
		return Deliverable{}, false
	}
	return l.describe(a, parked), true
}

// cursorAt returns the cursor that stands on a message that exists. The cursor of those in place has been asked for it.
func (l *lister) cursorAt(a Address, parked bool) *keyCursor {
	if !parked {
		return &l.inline
	}
	if !l.parked.has(a) {
		check(corruptf("message %s is not finished by group %d and does not exist", a, l.group.id))
	}
	return &l.parked
}

func (l *lister) describe(a Address, parked bool) Deliverable {
	h, err := readHead(l.cursorAt(a, parked).head())
	check(err)
	d := Deliverable{Address: a, VisibleAt: h.visibleAt, Parked: parked, Size: int(h.size), Priority: h.priority}
	if l.keys && len(h.key) > 0 {
		d.Key = append([]byte(nil), h.key...)
	}
	if d.HasRetry = l.retry.has(a); d.HasRetry {
		d.Retry, err = readRetryState(l.retry.value())
		check(err)
	}
	d.ExpiresAt = l.meta.lifeOf(&h).in(&d.Retry).end
	if d.HasLease = l.lease.has(a); d.HasLease {
		d.Lease, err = readLease(l.lease.value())
		check(err)
	}
	return d
}

func readRetryState(b []byte) (RetryState, error) {
	var v retryValue
	err := v.decode(b)
	return v.RetryState, err
}

// ParkedStragglers implements Reader: parked messages without an entry in the delayed index that the group has
// neither finished nor dead.
func (s *QueueStateMachine) ParkedStragglers(id GroupID, from Address, limit int) (list []Deliverable, next Address, err error) {
	return s.listKeyed(id, from, limit, kindParked, func(l *lister, c *keyCursor, a Address) (Deliverable, bool) {
		h, err := readHead(c.value())
		check(err)
		if h.flags&messageDelayed != 0 || l.dead.has(a) || l.refuses(a, true) {
			return Deliverable{}, false
		}
		return l.describe(a, true), true
	})
}

// Retrying implements Reader. A recorded lease always has a retry entry beside it.
func (s *QueueStateMachine) Retrying(id GroupID, from Address, limit int) (list []Deliverable, next Address, err error) {
	return s.listKeyed(id, from, limit, kindRetry, func(l *lister, _ *keyCursor, a Address) (Deliverable, bool) {
		return l.describe(a, !l.inline.has(a)), true
	})
}

// listKeyed walks keys that end in an address, those of the group for retry keys, and picks from the unfinished.
func (s *QueueStateMachine) listKeyed(id GroupID, from Address, limit int, kind byte, pick func(*lister, *keyCursor, Address) (Deliverable, bool)) (list []Deliverable, next Address, err error) {
	defer recoverFault(&err)
	v := s.view(id)
	defer v.close()
	if v.group == nil {
		return nil, 0, nil
	}
	l := v.lister()
	defer l.close()
	c := keyCursor{r: v.snap, prefix: []byte{kind}, some: true}
	if kind == kindRetry {
		c = groupCursorOf(v.snap, kind, id, v.group.c.Retrying > 0)
	}
	defer c.close()
	a := max(from, v.group.start+1)
	for steps := 0; c.some; steps++ {
		if !c.has(a) {
			if a = c.at; a > MaxAddress {
				break
			}
		}
		if len(list) >= limit || steps >= maxListSteps+limit {
			return list, a, nil
		}
		if u, ok := l.walk.next(a); ok && u == a {
			if d, ok := pick(l, &c, a); ok {
				list = append(list, d)
			}
		}
		a++
	}
	return list, 0, nil
}

// Due implements Reader.
func (s *QueueStateMachine) Due(after DelayedKey, upTo Stamp, limit int) (list []DelayedKey, err error) {
	err = s.eachDelayed(after, func(k DelayedKey, _ uint8) bool {
		if k.VisibleAt > upTo || len(list) >= limit {
			return false
		}
		list = append(list, k)
		return true
	})
	return list, err
}

// NextDue implements Reader.
func (s *QueueStateMachine) NextDue(after DelayedKey) (at Stamp, ok bool, err error) {
	err = s.eachDelayed(after, func(k DelayedKey, _ uint8) bool {
		at, ok = k.VisibleAt, true
		return false
	})
	return at, ok, err
}

// eachDelayed walks the delayed index above a key until f returns false, without what a purge left behind.
func (s *QueueStateMachine) eachDelayed(after DelayedKey, f func(k DelayedKey, priority uint8) bool) (err error) {
	defer recoverFault(&err)
	if s.Meta().Counters.Delayed == 0 {
		return nil
	}
	v := s.view(0)
	defer v.close()
	after.Address++
	prioritized := v.meta.HasPriorities()
	it := openIter(v.snap, appendDelayedKey(nil, after), []byte{kindDelayed + 1})
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		k := delayedKeyOf(it.Key())
		if v.meta.sweeping && k.Address <= v.meta.purgedTo {
			continue
		}
		var priority uint8
		if prioritized {
			value, err := it.Value()
			check(err)
			if len(value) > 0 {
				priority = value[0]
			}
		}
		if !f(k, priority) {
			break
		}
	}
	return it.Err()
}

// DeadLetters implements Reader. It returns at most limit letters and, with bodies, little more than 8 MiB of them.
func (s *QueueStateMachine) DeadLetters(id GroupID, from Address, limit int, withBody bool) (list []DeadLetter, next Address, err error) {
	defer recoverFault(&err)
	v := s.view(id)
	defer v.close()
	if v.group == nil || v.group.c.Dead == 0 {
		return nil, 0, nil
	}
	parked := keyCursor{r: v.snap, prefix: []byte{kindParked}, some: true}
	defer parked.close()
	it := openIter(v.snap, appendGroupAddressKey(nil, kindDead, id, from), appendKey1(nil, kindDead, uint64(id)+1))
	defer it.Close()
	bytes := 0
	for ok := it.First(); ok; ok = it.Next() {
		a := Address(lastU64(it.Key()))
		if len(list) >= limit || bytes > maxReadBytes {
			return list, a, nil
		}
		d := deadAt(it, a)
		if withBody {
			if !parked.has(a) {
				check(corruptf("dead letter %s has no message", a))
			}
			d.Message, err = readMessage(a, true, parked.value())
			check(err)
			v.meta.lengthen(&d.Message)
			bytes += d.Message.Bytes()
		}
		list = append(list, d)
	}
	check(it.Err())
	return list, 0, nil
}

func deadAt(it *store.Iter, a Address) DeadLetter {
	raw, err := it.Value()
	check(err)
	d, err := readDead(a, raw)
	check(err)
	return d
}

// RetryOf implements Reader. For a dead letter it gives the change number, round, attempts and reason of that.
func (s *QueueStateMachine) RetryOf(id GroupID, a Address) (state RetryState, lease RecordedLease, found bool, err error) {
	defer recoverFault(&err)
	v := s.view(0)
	defer v.close()
	ok, err := v.snap.View(appendGroupAddressKey(nil, kindRetry, id, a), func(b []byte) (err error) {
		state, err = readRetryState(b)
		return err
	})
	check(err)
	if !ok {
		ok, err = v.snap.View(appendGroupAddressKey(nil, kindDead, id, a), func(b []byte) error {
			d, err := readDead(a, b)
			state = RetryState{Change: d.Change, Round: d.Round, Attempts: d.Attempts, Reason: d.Reason}
			return err
		})
		return state, lease, ok, err
	}
	_, err = v.snap.View(appendGroupAddressKey(nil, kindLease, id, a), func(b []byte) (err error) {
		lease, err = readLease(b)
		return err
	})
	return state, lease, ok, err
}

// Digest implements Reader: SHA-256 over every key and value, each after its length, in order of key.
func (s *QueueStateMachine) Digest() (index Index, sum [32]byte, err error) {
	defer recoverFault(&err)
	v := s.view(0)
	defer v.close()
	h := sha256.New()
	it := openIter(v.snap, nil, nil)
	defer it.Close()
	var buf []byte
	for ok := it.First(); ok; ok = it.Next() {
		val, err := it.Value()
		check(err)
		buf = hashPair(h, buf, it.Key(), val)
	}
	check(it.Err())
	return v.meta.Applied, [32]byte(h.Sum(nil)), nil
}

func hashPair(h hash.Hash, buf, key, value []byte) []byte {
	buf = putBytes(buf[:0], key)
	buf = putUint(buf, uint64(len(value)))
	h.Write(buf)
	h.Write(value)
	return buf
}
