package home

import (
	"maps"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// Stored buckets. A hold, and the tokens of a long rate, go to the state with the next command about a message of their
// key. Once the state has a key's bucket, the limiter drops its own and reads the state through a small cache.

const (
	// longPeriod is the least period of a rate whose spent tokens are stored.
	longPeriod = time.Minute
	// endGrain rounds the end of a stored bucket, so that a busy key seldom moves in the index by age.
	endGrain queue.Stamp = 60_000
	// cachedBuckets bounds the cache. A key is looked up several times in a row, and then not for long.
	cachedBuckets = 4096
	// storeLookEvery is how often a limiter looks whether the last stored bucket of a key has gone.
	storeLookEvery = time.Minute
)

// bucketReader is the part of *queue.QueueStateMachine that knows token buckets.
type bucketReader interface {
	Meta() queue.Meta
	TokenBucket(id queue.GroupID, hash uint64) (queue.TokenBucket, error)
	HasKeyBuckets(id queue.GroupID) (bool, error)
	KeyBuckets(id queue.GroupID, after uint64, limit int) ([]queue.TokenBucket, error)
	Holds(id queue.GroupID, from uint64, limit int) ([]queue.TokenBucket, error)
}

var _ bucketReader = (*queue.QueueStateMachine)(nil)

// bucketStore is a limiter's access to the stored buckets of its group. The zero value stores nothing.
type bucketStore struct {
	reader  bucketReader
	group   queue.GroupID
	usable  bool   // the shard's level takes buckets
	hasKeys bool   // the bucket of some key may be stored
	clock   moment // relates boot times to stamps
	cache   map[flowKey]*bucket
	closed  closedKeys
	lookAt  time.Duration
	err     error // of a read that nobody has reported
}

func isLong(r queue.Rate) bool { return ms(r.PeriodMs) >= longPeriod }

// follow takes up the clocks, and a raised format level.
func (s *bucketStore) follow(at moment) {
	if at.stamp != 0 {
		s.clock = at
	}
	if !s.usable && s.reader != nil {
		s.usable = s.reader.Meta().FormatLevel >= queue.LevelKeep
	}
}

// stampOf converts a boot time; one that is past gives 0.
func (s *bucketStore) stampOf(at time.Duration) queue.Stamp {
	if at <= s.clock.now {
		return 0
	}
	return stampAfter(s.clock.stamp, at-s.clock.now)
}

// bootOf converts a stamp; one that is past gives 0.
func (s *bucketStore) bootOf(at queue.Stamp) time.Duration {
	if at <= s.clock.stamp {
		return 0
	}
	return s.clock.now + min(ms(uint64(at-s.clock.stamp)), 2*maxSlack)
}

func (s *bucketStore) read(key flowKey, p pace) (bucket, error) {
	r, err := s.reader.TokenBucket(s.group, uint64(key))
	return s.convert(&r, p), err
}

// convert returns a stored bucket at the present pace. After a change of the rate its spent tokens stay spent, but no
// longer than the old rate said.
func (s *bucketStore) convert(r *queue.TokenBucket, p pace) bucket {
	b := bucket{key: flowKey(r.Hash), version: r.Version, heldUntil: s.bootOf(r.HeldUntil), kept: s.bootOf(r.End)}
	if r.FullAt > r.At {
		lacks := p.convert(pace{interval: time.Duration(r.IntervalNs)}, ms(uint64(r.FullAt-r.At)), 0)
		b.fullAt = s.bootOf(min(r.FullAt, stampAfter(r.At, lacks)))
	}
	if b.heldUntil != 0 {
		b.hold = &holdOrigin{r.Key, r.Address}
	}
	return b
}

// record is a bucket as the state gets it.
func (s *bucketStore) record(b *bucket, p pace) queue.TokenBucket {
	r := queue.TokenBucket{Hash: uint64(b.key), Version: b.version, HeldUntil: s.stampOf(b.heldUntil)}
	if r.FullAt = s.stampOf(b.fullAt); r.FullAt != 0 {
		r.At, r.IntervalNs = s.clock.stamp, uint64(p.interval)
	}
	if r.HeldUntil != 0 && b.hold != nil {
		r.Key, r.Address = b.hold.key, b.hold.address
	}
	// kept may be a rounded end, and the two clocks differ a little. That must not add a grain at each save.
	end := max(r.FullAt, r.HeldUntil, s.stampOf(b.kept-time.Second), s.clock.stamp)
	r.End = (end + endGrain - 1) / endGrain * endGrain
	return r
}

func (s *bucketStore) remember(key flowKey, b *bucket) {
	if s.cache == nil || len(s.cache) >= cachedBuckets {
		s.cache = map[flowKey]*bucket{}
	}
	s.cache[key] = b
}

// failure returns the error of a read, once.
func (s *bucketStore) failure() (err error) {
	err, s.err = s.err, nil
	return err
}

func (s *bucketStore) trim(now time.Duration) {
	if s.cache = nil; s.hasKeys && now >= s.lookAt {
		has, err := s.reader.HasKeyBuckets(s.group)
		s.hasKeys, s.lookAt = has || err != nil, now+storeLookEvery
	}
}

// restore gives a new limiter what earlier homes have stored. A rate starts with its burst if the state knows what was
// spent, or if nothing can have been.
func (t *limiter) restore(r queue.Reader, g queue.GroupInfo, at moment) (err error) {
	s := &t.store
	s.reader, _ = r.(bucketReader)
	s.group = g.ID
	s.follow(at)
	if t.isStored(t.limits.Rate) || isUnused(g) {
		t.group.fullAt = 0
	}
	if t.isStored(t.limits.RatePerKey) || isUnused(g) {
		t.unknown.fullAt = 0
	}
	if !s.usable {
		return nil
	}
	least := t.group.fullAt
	if t.group, err = s.read(0, t.groupPace); err != nil {
		return err
	}
	t.group.fullAt, t.version = max(t.group.fullAt, least), t.group.version
	s.hasKeys, err = s.reader.HasKeyBuckets(g.ID)
	return err
}

// isUnused says whether no earlier home has handed out a message. A home that has released the group has recorded its
// leases, and a reset stores a later epoch than the first.
func isUnused(g queue.GroupInfo) bool {
	c := g.Counters
	return g.Released && g.SinceEpoch <= 1 && c.Acked+c.Retrying+c.Retries+c.DeadTotal+c.Purged+c.Expired == 0
}

func (t *limiter) isStored(r queue.Rate) bool { return t.store.usable && isLong(r) }

// savesKeys says whether the tokens of keys go to the state. Those of a short rate do before memory runs out.
func (t *limiter) savesKeys() bool { return isLong(t.limits.RatePerKey) || len(t.keys) >= maxBuckets/2 }

// stored returns the state's bucket of a key. A key whose bucket cannot be read is closed for a moment.
func (t *limiter) stored(key flowKey) *bucket {
	s := &t.store
	if b := s.cache[key]; b != nil {
		return b
	}
	read, err := s.read(key, t.keyPace)
	if err != nil {
		s.err = err
		return &bucket{heldUntil: s.clock.now + unreadableHold}
	}
	b := &t.unknown
	if read.version != 0 {
		read.fullAt, t.version = max(read.fullAt, b.fullAt), max(t.version, read.version)
		b = new(read)
	}
	s.remember(key, b)
	return b
}

// spendForgotten takes the token of a key for a hand-out of an earlier home, which may not have stored it.
func (t *limiter) spendForgotten(key flowKey, now time.Duration) {
	if t.supply == nil && t.isStored(t.limits.Rate) && t.groupPace.room(t.group.fullAt, now) > 0 {
		t.change(0, true, now, func(b *bucket) { b.spend(t.groupPace, now) })
	}
	if key != 0 && t.isStored(t.limits.RatePerKey) && t.keyPace.room(t.bucketOf(key).fullAt, now) > 0 {
		t.change(key, true, now, func(b *bucket) { b.spend(t.keyPace, now) })
	}
}

// touch notes a change of a bucket that the state must get.
func (t *limiter) touch(b *bucket) {
	t.version++
	b.version, b.unsaved = t.version, t.version
}

// needsSave says whether the state lacks a change of a bucket that still matters. b may be nil.
func (t *limiter) needsSave(b *bucket, now time.Duration) bool {
	return t.store.usable && b != nil && b.unsaved != 0 && b.end() > now
}

// lacks says whether a command about a message of a key would carry a bucket.
func (t *limiter) lacks(key flowKey, now time.Duration) bool {
	return t.needsSave(&t.group, now) || t.needsSave(t.keys[key], now)
}

// unsavedKeys includes 0 for the group.
func (t *limiter) unsavedKeys() []flowKey {
	keys := append(slices.Sorted(maps.Keys(t.keys)), 0)
	return slices.DeleteFunc(keys, func(key flowKey) bool { return t.changed(key).unsaved == 0 })
}

// exportFor returns the buckets that a command carries: those of its messages' keys, and the group's. A bucket goes
// with every such command until apply has answered one, so a confirmed settle never precedes its tokens.
//
// A stored bucket has a version, because refunds and lifts lower it, and commands can arrive late. For the same reason,
// a lifted hold keeps its record until its original end.
//
// Above 65,536 keys, short rates are stored too.
func (t *limiter) exportFor(ops []*op, at moment) []queue.TokenBucket {
	if len(t.keys) == 0 && t.group.unsaved == 0 {
		return nil
	}
	keys := []flowKey{0}
	for _, o := range ops {
		if b := t.keys[o.e.flow]; b != nil && b.unsaved != 0 {
			keys = append(keys, b.key)
		}
	}
	slices.Sort(keys)
	return t.export(slices.Compact(keys), at)
}

// export returns those of some buckets that the state lacks.
func (t *limiter) export(keys []flowKey, at moment) (list []queue.TokenBucket) {
	t.store.follow(at)
	for _, key := range keys {
		b, p := t.changed(key), t.keyPace
		if key == 0 {
			p = t.groupPace
		}
		if t.needsSave(b, at.now) {
			list, b.kept = append(list, t.store.record(b, p)), b.end()
		}
	}
	return list
}

// saved takes buckets that apply has stored.
func (t *limiter) saved(list []queue.TokenBucket) {
	for i := range list {
		key, version := flowKey(list[i].Hash), list[i].Version
		t.store.hasKeys = t.store.hasKeys || key != 0
		b := t.changed(key)
		if b == nil || version < b.unsaved {
			continue
		}
		if b.unsaved = 0; key != 0 && version == b.version {
			t.forget(b)
			t.store.remember(key, b)
		}
	}
}
