package home

import (
	"maps"
	"math"
	"time"

	"github.com/tierq/tierq/queue"
)

const (
	// maxBuckets bounds the buckets of a group's keys that differ from the stored ones.
	maxBuckets = 131_072
	// defaultBurst is the time whose tokens a bucket holds if its rate names no burst.
	defaultBurst = 100 * time.Millisecond
	// maxSlack keeps the times of a bucket far from an overflow.
	maxSlack = 50 * 365 * 24 * time.Hour
	// unlimited is the room without a limit.
	unlimited = math.MaxInt32
)

// pace is a rate as times. A bucket is one more time: that at which it is full. The zero value is no limit.
// A token bucket therefore needs no timer, and a full one can be forgotten.
type pace struct {
	interval time.Duration // for one token
	slack    time.Duration // for all tokens of a full bucket but one
}

// paceOf is the share of a rate that one of some partitions gets.
func paceOf(r queue.Rate, partitions uint32) pace {
	if r.Count == 0 {
		return pace{}
	}
	each := float64(ms(r.PeriodMs)) / float64(r.Count)
	burst := defaultBurst
	if r.Burst != 0 {
		burst = time.Duration(min(math.Ceil(each)*float64(r.Burst), float64(maxSlack)))
	}
	interval := time.Duration(math.Ceil(each)) * time.Duration(max(partitions, 1))
	return pace{interval: interval, slack: max(burst-interval, 0)}
}

// room counts the tokens of a bucket.
func (p pace) room(fullAt, now time.Duration) int {
	lacks := max(fullAt-now, 0)
	switch {
	case p.interval == 0:
		return unlimited
	case lacks > p.slack:
		return 0
	}
	return int(min((p.slack-lacks)/p.interval+1, unlimited))
}

// convert returns the bucket that lacks as many tokens at this pace as another does at an old one.
func (p pace) convert(old pace, fullAt, now time.Duration) time.Duration {
	if old.interval == 0 || fullAt <= now {
		return 0
	}
	lacks := float64(fullAt-now) / float64(old.interval) * float64(p.interval)
	return now + time.Duration(min(lacks, float64(p.slack+p.interval)))
}

// bucket is the tokens and the hold of a group or a key.
type bucket struct {
	fullAt, heldUntil time.Duration

	hold *holdOrigin // nil: unknown

	version uint64        // of the last change
	unsaved uint64        // the version that the state must get; 0: none
	kept    time.Duration // the latest end of a version that the state may have

	key  flowKey
	slot int
}

// holdOrigin is the message whose release has set a hold.
type holdOrigin struct {
	key     []byte
	address queue.Address
}

func (b *bucket) index() *int { return &b.slot }

// end is when the bucket can be forgotten.
func (b *bucket) end() time.Duration { return max(b.fullAt, b.heldUntil, b.kept) }

func (b *bucket) room(p pace, now time.Duration) int {
	if now < b.heldUntil {
		return 0
	}
	return p.room(b.fullAt, now)
}

func (b *bucket) opensAt(p pace) time.Duration { return max(b.fullAt-p.slack, b.heldUntil) }

func (b *bucket) spend(p pace, now time.Duration) { b.fullAt = max(b.fullAt, now) + p.interval }

// limiter is the buckets and holds of one group. See bucketstore.go for those that outlive it.
type limiter struct {
	limits     queue.Limits
	partitions uint32
	groupPace  pace
	keyPace    pace

	group   bucket
	unknown bucket // stands for every key without a bucket
	keys    map[flowKey]*bucket
	byEnd   indexHeap[*bucket]
	onEvict func() // may be nil

	version uint64 // the greatest of any bucket
	store   bucketStore

	hasSiblings bool
	supply      *tokenSupply // nil: hand-outs spend the group's bucket directly
}

// newLimiter gives each bucket one token, since an earlier home may have spent the others.
func newLimiter(limits queue.Limits, partitions uint32, now time.Duration) limiter {
	t := limiter{partitions: partitions}
	t.byEnd.less = func(a, b *bucket) bool { return a.end() < b.end() }
	t.set(limits, now)
	t.group.fullAt, t.unknown.fullAt = now+t.groupPace.slack, now+t.keyPace.slack
	return t
}

// set takes other limits. Spent tokens stay spent, and holds stay.
func (t *limiter) set(limits queue.Limits, now time.Duration) {
	group, key := paceOf(limits.Rate, t.partitions), paceOf(limits.RatePerKey, 1)
	t.group.fullAt = group.convert(t.groupPace, t.group.fullAt, now)
	if limits.Rate != t.limits.Rate {
		t.supply = nil // place makes the next one.
	}
	if key != t.keyPace {
		t.store.cache, t.store.closed = nil, closedKeys{}
		t.unknown.fullAt = key.convert(t.keyPace, t.unknown.fullAt, now)
		for _, b := range t.keys {
			b.fullAt = key.convert(t.keyPace, b.fullAt, now)
			t.byEnd.fix(b)
		}
	}
	t.limits, t.groupPace, t.keyPace = limits, group, key
}

// divide takes the number of partitions that share the group's rate.
func (t *limiter) divide(partitions uint32, now time.Duration) {
	if partitions != t.partitions {
		t.partitions = partitions
		t.set(t.limits, now)
	}
}

// room is how many messages the group may hand out now, as far as this home knows.
func (t *limiter) room(now time.Duration) int {
	room := t.group.room(t.groupPace, now)
	switch s := t.supply; {
	case s == nil || now < t.group.heldUntil:
		return room
	case s.failure != nil:
		return s.usable(now)
	default:
		return max(room, s.usable(now))
	}
}

func (t *limiter) opensAt() time.Duration { return t.group.opensAt(t.groupPace) }

// byKey says whether some key may be closed.
func (t *limiter) byKey() bool { return t.limits.PerKey() || len(t.keys) > 0 || t.store.hasKeys }

func (t *limiter) bucketOf(key flowKey) *bucket {
	if b := t.keys[key]; b != nil {
		return b
	}
	if t.store.hasKeys && key != 0 {
		return t.stored(key)
	}
	return &t.unknown
}

// flightRoom is how many more leases a key with some leases may get.
func (t *limiter) flightRoom(out int) int {
	if t.limits.MaxInFlightPerKey == 0 {
		return unlimited
	}
	return max(int(t.limits.MaxInFlightPerKey)-out, 0)
}

// keyRoom is how many messages a key with some leases may get now.
func (t *limiter) keyRoom(key flowKey, out int, now time.Duration) int {
	return min(t.bucketOf(key).room(t.keyPace, now), t.flightRoom(out))
}

// keyOpensAt is when a closed key opens; never if a lease must end first.
func (t *limiter) keyOpensAt(key flowKey, out int) time.Duration {
	if t.flightRoom(out) == 0 {
		return never
	}
	return t.bucketOf(key).opensAt(t.keyPace)
}

// spendGroup takes n tokens from the group's bucket. A negative n returns tokens.
func (t *limiter) spendGroup(n int, now time.Duration) {
	if t.group.fullAt = max(t.group.fullAt, now) + time.Duration(n)*t.groupPace.interval; isLong(t.limits.Rate) {
		t.touch(&t.group)
	}
}

// spend takes the tokens of one hand-out.
func (t *limiter) spend(key flowKey, now time.Duration) {
	if t.supply != nil {
		t.supply.tokens--
	} else {
		t.spendGroup(1, now)
	}
	if key != 0 && t.keyPace.interval != 0 {
		t.change(key, t.savesKeys(), now, func(b *bucket) { b.spend(t.keyPace, now) })
	}
}

// refund returns the tokens of a hand-out that has reached no consumer.
func (t *limiter) refund(key flowKey, now time.Duration) {
	if t.supply != nil {
		t.supply.unused++
	} else {
		t.spendGroup(-1, now)
	}
	if key != 0 && t.keyPace.interval != 0 {
		t.change(key, t.savesKeys(), now, func(b *bucket) { b.fullAt -= t.keyPace.interval })
	}
}

// hold closes a key, or with key 0 the group. It never ends a longer hold.
func (t *limiter) hold(key flowKey, origin *holdOrigin, until, now time.Duration) {
	t.change(key, true, now, func(b *bucket) {
		if until > b.heldUntil {
			b.heldUntil, b.hold = until, origin
		}
	})
}

// change edits the bucket of a key, or with key 0 that of the group. save says that the state must get the change.
func (t *limiter) change(key flowKey, save bool, now time.Duration, edit func(*bucket)) {
	b := t.changed(key)
	if b == nil {
		b = t.add(key, now)
	}
	if edit(b); save {
		t.touch(b)
	} else {
		t.version++
		b.version = t.version
	}
	if key != 0 {
		t.byEnd.fix(b)
	}
}

// changed returns the group's bucket for key 0, or a key's bucket that differs from the stored one; else nil.
func (t *limiter) changed(key flowKey) *bucket {
	if key == 0 {
		return &t.group
	}
	return t.keys[key]
}

// add takes the bucket of a key into memory. Beyond maxBuckets the fullest of the others goes.
func (t *limiter) add(key flowKey, now time.Duration) *bucket {
	if t.forgetFull(now); len(t.keys) >= maxBuckets {
		if t.forget(t.byEnd.peek()); t.onEvict != nil {
			t.onEvict()
		}
	}
	if t.keys == nil {
		t.keys = map[flowKey]*bucket{}
	}
	b := new(*t.bucketOf(key))
	b.key, t.keys[key] = key, b
	t.byEnd.add(b)
	delete(t.store.cache, key)
	t.store.closed.forget(key)
	return b
}

func (t *limiter) forgetFull(now time.Duration) {
	for b := t.byEnd.peek(); b != nil && b.end() <= now; b = t.byEnd.peek() {
		t.forget(b)
	}
}

func (t *limiter) forget(b *bucket) {
	t.byEnd.remove(b)
	delete(t.keys, b.key)
}

// trim forgets full buckets, and gives back the room of a burst of keys.
func (t *limiter) trim(now time.Duration) {
	t.store.trim(now)
	if t.forgetFull(now); cap(t.byEnd.items) > 4*max(len(t.keys), shortPage) {
		t.keys, t.byEnd.items = maps.Collect(maps.All(t.keys)), refit(t.byEnd.items)
	}
}

// matters says whether a new limiter would differ noticeably: by spent tokens or a hold that the state lacks, or by a
// burst that takes more than a second to come back.
func (t *limiter) matters(now time.Duration) bool {
	t.forgetFull(now)
	g := &t.group
	return len(t.keys) > 0 || g.unsaved != 0 && g.end() > now ||
		!t.isStored(t.limits.Rate) && (g.fullAt > now || t.groupPace.slack > time.Second) ||
		!t.isStored(t.limits.RatePerKey) && t.keyPace.slack > time.Second
}
