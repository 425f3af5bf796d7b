package queue

import "slices"

// Account sorts the messages that a group has not finished by their state. docs/reference/message-life.md defines the
// states. Ready, InFlight, Retrying, Delayed and Blocked add up to GroupCounters.Unfinished, and Dead is
// GroupCounters.Dead.
type Account struct {
	Ready    uint64 `json:"ready"`
	InFlight uint64 `json:"in_flight"`
	Retrying uint64 `json:"retrying"`
	Delayed  uint64 `json:"delayed"`
	Blocked  uint64 `json:"blocked"`
	Dead     uint64 `json:"dead"`
	// LookAheadFull says that nothing is ready, and that some blocked messages lie beyond the home's look-ahead.
	// Only the homes of older versions stop there.
	LookAheadFull bool `json:"look_ahead_full"`
	// Estimated says that the messages were too large or too many to read all keys, so Ready and Blocked come from a
	// sample.
	Estimated bool `json:"estimated"`
	// Throttled counts those of Ready that wait for a rate, a limit of their key, or a hold. Only the home knows it.
	Throttled uint64 `json:"throttled"`
	// ByPriority counts the unfinished messages of each priority above 0, in whatever state.
	ByPriority [MaxPriority + 1]uint64 `json:"by_priority,omitzero"`
	// Unhandled counts the messages that no handler could start. The one that has waited longest has done so since
	// UnhandledSince, for UnhandledReason.
	Unhandled       uint64 `json:"unhandled,omitzero"`
	UnhandledSince  Stamp  `json:"unhandled_since_unix_ms,omitzero"`
	UnhandledReason string `json:"-"` // The statistics show no text of users.
	// Suspects counts the messages with SuspectLosses or more.
	Suspects uint64 `json:"suspects,omitzero"`
}

// Unfinished is the number of messages that are neither finished nor dead.
func (a Account) Unfinished() uint64 {
	return a.Ready + a.InFlight + a.Retrying + a.Delayed + a.Blocked
}

// Fit makes an account add up to counters that were read at another moment. Messages that have come or gone between
// the two moments count as blocked if any message is, and else as ready.
func (a Account) Fit(unfinished, dead uint64) Account {
	take := func(n uint64) uint64 {
		n = min(n, unfinished)
		unfinished -= n
		return n
	}
	a.InFlight, a.Delayed, a.Retrying = take(a.InFlight), take(a.Delayed), take(a.Retrying)
	if a.Blocked == 0 {
		a.Ready = unfinished
	}
	a.Ready = take(a.Ready)
	a.Blocked, a.Dead = unfinished, dead
	a.LookAheadFull = a.LookAheadFull && a.Blocked > 0
	a.Throttled = min(a.Throttled, a.Ready)
	for priority, n := range a.ByPriority {
		a.ByPriority[priority] = min(n, a.Unfinished())
	}
	return a
}

// HomeView is what a group's home knows beyond the replicated state.
type HomeView struct {
	// LookAhead is how many waiting messages a home reads before it stops.
	LookAhead uint64
	// ReadsOn says that the home reads on behind the backlog of a key. LookAhead then bounds only the count.
	ReadsOn bool
	// Serving says that the home has a ledger. Without one the recorded leases are in flight, and the fields below
	// are empty.
	Serving bool
	// Held lists, in address order, the messages that are leased.
	Held []Address
	// Requeued lists, in address order, the redriven messages that wait behind another message of their key.
	Requeued []Address
	// Stalled says that the look-ahead is used up by messages that cannot be handed out.
	Stalled bool
	// Heads lists, in address order, the first message of each key and the messages without a key, as far as the home
	// has read: below ReadTo. Every other message below ReadTo is held or blocked. Both are zero if the home does not
	// tell.
	Heads  []Address
	ReadTo Address
	// Unlisted counts the ready first messages of keys below ReadTo that Heads lacks.
	Unlisted uint64
	// Throttled counts the ready messages that the limits and holds of their keys keep back.
	Throttled uint64
	// Paced says that a rate or a hold of the group lets only Tokens messages go now.
	Paced  bool
	Tokens uint64
}

// Throttles says how many of the ready messages must wait for a limit or a hold.
func (v *HomeView) Throttles(ready uint64) uint64 {
	free := ready - min(ready, v.Throttled)
	if v.Paced {
		free = min(free, v.Tokens)
	}
	return ready - free
}

// Count is an account with what a caller needs to reuse it.
type Count struct {
	Account
	// The account holds for this index and the same HomeView, at any time before Until.
	Applied Index
	Until   Stamp
	// Steps is the cost of the count: the keys that were read, and a step for each KiB of messages.
	Steps uint64
}

// maxCountedBytes bounds the messages that one count reads for their keys.
const maxCountedBytes = 64 << 20

// Count makes the account of a group at one applied index. It reads the group's failed messages, the delayed index
// and, with key order, the messages of the look-ahead. A group that has none of these costs no read. The account of an
// unknown group is empty. Errors are I/O or corruption only.
func (s *QueueStateMachine) Count(id GroupID, now Stamp, home *HomeView) (_ Count, err error) {
	defer recoverFault(&err)
	v := s.view(id)
	defer v.close()
	c := counter{view: v, now: now, home: home, out: Count{Applied: v.meta.Applied, Until: MaxStamp}}
	if v.group == nil {
		return c.out, nil
	}
	sums := v.group.info(&v.meta).Counters
	if sums.Unfinished > 0 {
		c.countHeld()
		c.countFailed()
		c.countDelayed()
		c.countPriorities()
	}
	c.out.Account = c.out.Fit(sums.Unfinished, sums.Dead)
	c.countBlocked()
	c.out.Throttled = home.Throttles(c.out.Ready)
	return c.out, nil
}

// counter is one Count at work.
type counter struct {
	*view
	now  Stamp
	home *HomeView
	out  Count
	// dueAgain counts the messages that have failed before, and whose backoff is over.
	dueAgain uint64
	// heads gets the ready messages that countHeads finds; it may be nil.
	heads map[Address]bool
}

func listed(sorted []Address, a Address) bool {
	_, ok := slices.BinarySearch(sorted, a)
	return ok
}

func (l *lister) isUnfinished(a Address) bool {
	next, ok := l.walk.next(a)
	return ok && next == a
}

// countHeld counts what the home holds. Some of that may have been finished since the home told of it.
func (c *counter) countHeld() {
	l := c.lister()
	defer l.close()
	for _, a := range c.home.Held {
		if l.isUnfinished(a) && !l.dead.has(a) {
			c.out.InFlight++
		}
	}
}

// countFailed walks the retry entries. A recorded lease always has one beside it.
func (c *counter) countFailed() {
	l := c.lister()
	defer l.close()
	for a := c.group.start + 1; l.retry.some; a++ {
		if !l.retry.has(a) {
			if a = l.retry.at; a > MaxAddress {
				return
			}
		}
		if c.out.Steps++; !l.isUnfinished(a) {
			continue
		}
		retry, err := readRetryState(l.retry.value())
		check(err)
		switch c.countTroubles(&retry); {
		case listed(c.home.Held, a):
		case !c.home.Serving && l.lease.has(a):
			c.out.InFlight++
		case retry.NotBefore > c.now:
			c.out.Retrying++
			c.out.Until = min(c.out.Until, retry.NotBefore)
		case retry.Waits(c.now):
			c.out.Retrying++
		default:
			c.dueAgain++
		}
	}
}

// countTroubles counts a message that is a suspect, or that no handler could start.
func (c *counter) countTroubles(retry *RetryState) {
	if retry.Losses >= SuspectLosses {
		c.out.Suspects++
	}
	if retry.UnhandledSince == 0 {
		return
	}
	if c.out.Unhandled++; c.out.Unhandled == 1 || retry.UnhandledSince < c.out.UnhandledSince {
		c.out.UnhandledSince, c.out.UnhandledReason = retry.UnhandledSince, retry.Reason
	}
}

// countDelayed counts the group's messages that are not due. If the group owns the whole delayed index, the due and
// the later part are walked side by side, and the shorter part gives the answer.
func (c *counter) countDelayed() {
	total := c.meta.Counters.Delayed
	if total == 0 {
		return
	}
	if c.group.sifts() || c.group.c.Skipped > 0 || c.group.endedEarly {
		c.countDelayedWanted()
		return
	}
	l := c.lister()
	defer l.close()
	ownsAll := !l.parked.has(0) && l.parked.at > c.group.start
	exists := func(k DelayedKey) bool { return !c.meta.sweeping || k.Address > c.meta.purgedTo }
	edge := appendDelayedKey(nil, DelayedKey{VisibleAt: c.now + 1})
	earlier, later := openIter(c.snap, []byte{kindDelayed}, edge), openIter(c.snap, edge, []byte{kindDelayed + 1})
	defer earlier.Close()
	defer later.Close()
	var due uint64
	moreDue := ownsAll && earlier.First()
	for ok := later.First(); ok; ok = later.Next() {
		k := delayedKeyOf(later.Key())
		c.out.Until = min(c.out.Until, k.VisibleAt)
		if ownsAll && !moreDue {
			c.out.Delayed = total - min(total, due)
			break
		}
		if c.out.Steps++; exists(k) && k.Address > c.group.start {
			c.out.Delayed++
		}
		if moreDue {
			if exists(delayedKeyOf(earlier.Key())) {
				due++
			}
			moreDue = earlier.Next()
		}
	}
	check(earlier.Err())
	check(later.Err())
}

// countDelayedWanted is countDelayed for a group that may have skipped or ended delayed messages. It takes the index in
// chunks, and looks each chunk up in address order.
func (c *counter) countDelayedWanted() {
	later := openIter(c.snap, appendDelayedKey(nil, DelayedKey{VisibleAt: c.now + 1}), []byte{kindDelayed + 1})
	defer later.Close()
	var chunk []Address
	for ok := later.First(); ok; chunk = chunk[:0] {
		c.out.Until = min(c.out.Until, delayedKeyOf(later.Key()).VisibleAt)
		for ; ok && len(chunk) < 64<<10; ok = later.Next() {
			chunk = append(chunk, delayedKeyOf(later.Key()).Address)
		}
		slices.Sort(chunk)
		l := c.lister()
		for _, a := range chunk {
			if c.out.Steps++; l.walk.has(a) && !l.dead.has(a) {
				c.out.Delayed++
			}
		}
		l.close()
	}
	check(later.Err())
}

// countBlocked takes from Ready the messages that wait for earlier ones.
func (c *counter) countBlocked() {
	due, ready, beyond := c.out.Ready, c.out.Ready, false
	switch {
	case due == 0:
	case c.home.Stalled:
		ready, beyond = 0, true
	case c.meta.Options.Ordering == OrderKey:
		if ready, beyond = c.countHeads(due); beyond && c.home.ReadsOn {
			c.out.Estimated, beyond = ready == 0, false
		}
		ready = min(ready+c.home.Unlisted, due)
	case c.out.Retrying >= c.home.LookAhead:
		ready, beyond = min(due, c.dueAgain), true
	}
	c.out.Ready, c.out.Blocked, c.out.LookAheadFull = ready, due-ready, beyond && ready == 0
}

// countHeads counts those of the due messages that no message of their key holds up. It also says whether due messages
// lie beyond the look-ahead.
func (c *counter) countHeads(due uint64) (ready uint64, beyond bool) {
	l := c.lister()
	defer l.close()
	readyHead := map[string]Address{} // 0: the first message of the key is not ready
	var waiting, dueSeen, bytes uint64
	for a, ok := c.nextToCount(l, 0); ok; a, ok = c.nextToCount(l, a+1) {
		if waiting >= c.home.LookAhead {
			return min(ready, due), dueSeen < due
		}
		if bytes >= maxCountedBytes && dueSeen > 0 {
			c.out.Estimated = true
			within := min(due, dueSeen+c.home.LookAhead-waiting)
			return min(due, (ready*within+dueSeen-1)/dueSeen), false
		}
		d, alive := l.deliverable(a, true)
		bytes, c.out.Steps = bytes+uint64(d.Size), c.out.Steps+1+uint64(d.Size>>10)
		if !alive {
			if l.refusedBytes >= maxReadBytes { // The sift is far behind.
				c.out.Estimated = true
				return min(ready, due), false
			}
			continue
		}
		head, hasHead := readyHead[string(d.Key)]
		if listed(c.home.Held, a) || !c.home.Serving && d.HasLease {
			if head != 0 && c.group.config.KeyBatches {
				continue // An earlier message of a batch has come back, and goes again at once.
			}
			if head != 0 {
				ready--
				delete(c.heads, head)
			}
			if len(d.Key) > 0 {
				readyHead[string(d.Key)] = 0
			}
			continue
		}
		isDue := d.VisibleAt <= c.now && !d.Retry.Waits(c.now)
		if waiting++; isDue {
			dueSeen++
		}
		if hasHead || listed(c.home.Requeued, a) {
			continue
		}
		if isDue {
			if head, ready = a, ready+1; c.heads != nil {
				c.heads[a] = true
			}
		}
		if len(d.Key) > 0 {
			readyHead[string(d.Key)] = head
		}
	}
	return min(ready, due), false
}

// nextToCount finds the least unfinished address at or above one, and skips what the home knows to be blocked.
func (c *counter) nextToCount(l *lister, from Address) (Address, bool) {
	for from < c.home.ReadTo {
		a := c.home.ReadTo
		for _, sorted := range [...][]Address{c.home.Heads, c.home.Held} {
			if i, _ := slices.BinarySearch(sorted, from); i < len(sorted) {
				a = min(a, sorted[i])
			}
		}
		if l.walk.has(a) {
			return a, true
		}
		from = a + 1
	}
	return l.walk.next(from)
}
