package queue

import (
	"bytes"
	"crypto/sha256"

	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

const (
	tokenBucketFormat = 1
	// MaxTokenBuckets bounds the token buckets of one command: one for each message, and the group's.
	MaxTokenBuckets = MaxHousekeeping + 1
	minTokenBucket  = 9 // encoded bytes
)

// TokenBucket is the spent rate and the hold of a group, or of one of its keys. A home sends it along in an Ack or an
// Expire, from LevelKeep on. Apply only stores it, and removes it at End.
type TokenBucket struct {
	Hash    uint64 // KeyHash of the key; 0 is the group
	Version uint64 // a bucket replaces only a lower version, because commands can be repeated and reordered
	End     Stamp  // not before FullAt and HeldUntil, of this version or an earlier one

	// At the time At, the bucket lacked the tokens that come back until FullAt, one in each IntervalNs.
	At, FullAt Stamp
	IntervalNs uint64

	HeldUntil Stamp
	// Of a hold: the key, and the message whose release has set the hold.
	Key     []byte
	Address Address
}

// KeyHash names a key in a TokenBucket, and is 0 only without a key. Keys with equal hashes share their limits, so the
// hash is one for which nobody can choose a second key. Part of the format.
func KeyHash(key []byte) uint64 {
	if len(key) == 0 {
		return 0
	}
	sum := sha256.Sum256(key)
	return max(be.Uint64(sum[:]), 1)
}

func (b *TokenBucket) appendFields(dst []byte) []byte {
	dst = appendUint(appendUint(dst, b.Version), b.End)
	dst = appendUint(appendUint(appendUint(dst, b.At), b.FullAt), b.IntervalNs)
	return appendUint(appendBytes(appendUint(dst, b.HeldUntil), b.Key), b.Address)
}

func (d *decoder) tokenBucketFields(b *TokenBucket) {
	b.Version, b.End = d.uint64("version"), d.stamp("end")
	b.At, b.FullAt, b.IntervalNs = d.stamp("at"), d.stamp("full at"), d.uint64("interval")
	b.HeldUntil, b.Key, b.Address = d.stamp("held until"), d.bytes("key", MaxKeyBytes), d.address("address")
}

// encode makes the stored value. The hash is in the record's key.
func (b *TokenBucket) encode(dst []byte) []byte {
	return b.appendFields(append(dst, tokenBucketFormat))
}

func (b *TokenBucket) decode(value []byte) error {
	d := decoder{b: value}
	d.enumFrom("format", tokenBucketFormat, tokenBucketFormat)
	d.tokenBucketFields(b)
	b.Key = bytes.Clone(b.Key)
	if err := d.finish(); err != nil {
		return corruptf("token bucket: %v", err)
	}
	return nil
}

// tokenBucketsOf returns the field of a command that carries token buckets; nil if it has no such field.
func tokenBucketsOf(c Command) *[]TokenBucket {
	switch c := c.(type) {
	case *Ack:
		return &c.Buckets
	case *Expire:
		return &c.Buckets
	}
	return nil
}

func hasTokenBuckets(c Command) bool {
	list := tokenBucketsOf(c)
	return list != nil && len(*list) > 0
}

func appendTokenBuckets(dst []byte, list []TokenBucket) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].appendFields(appendUint(dst, list[i].Hash))
	}
	return dst
}

// tokenBuckets reads the end of a command of commandVersion2.
func (d *decoder) tokenBuckets(c Command) {
	field, list := tokenBucketsOf(c), d.tokenBucketList()
	if field == nil || list == nil {
		d.failf("command version %d is for an Ack or Expire with token buckets", commandVersion2)
		return
	}
	*field = list
}

func (d *decoder) tokenBucketList() (list []TokenBucket) {
	if n := d.count("token buckets", MaxTokenBuckets, minTokenBucket); n > 0 {
		list = make([]TokenBucket, n)
	}
	for i := range list {
		list[i].Hash = d.uint64("key hash")
		d.tokenBucketFields(&list[i])
	}
	return list
}

func validateTokenBuckets(list []TokenBucket) *code.Error {
	if len(list) > MaxTokenBuckets {
		return code.New(code.BatchTooLarge, "Buckets: %d, at most %d are allowed", len(list), MaxTokenBuckets)
	}
	for i := range list {
		b := &list[i]
		err := firstRefusal(stampBound("End", b.End), stampBound("At", b.At), addressBound("Address", b.Address))
		switch {
		case err != nil:
			return within(err, "Buckets[%d]", i)
		case b.End < max(b.FullAt, b.HeldUntil):
			return invalid("Buckets[%d]: End is before FullAt or HeldUntil", i)
		case len(b.Key) > MaxKeyBytes:
			return invalid("Buckets[%d]: Key has %d bytes, at most %d are allowed", i, len(b.Key), MaxKeyBytes)
		}
	}
	return nil
}

func readTokenBucket(r store.Reader, id GroupID, hash uint64) (b TokenBucket, found bool) {
	b.Hash = hash
	found, err := r.View(appendKey2(make([]byte, 0, 17), kindTokens, uint64(id), hash), b.decode)
	check(err)
	return b, found
}

// TokenBucket reads the bucket of a group's key; hash 0 is the group's own. A bucket that is not stored is full.
func (s *QueueStateMachine) TokenBucket(id GroupID, hash uint64) (b TokenBucket, err error) {
	defer recoverFault(&err)
	b, _ = readTokenBucket(s.shard, id, hash)
	return b, nil
}

// HasKeyBuckets says whether a token bucket of any key of a group is stored.
func (s *QueueStateMachine) HasKeyBuckets(id GroupID) (has bool, err error) {
	defer recoverFault(&err)
	it := openIter(s.shard, appendKey2(nil, kindTokens, uint64(id), 1), appendKey1(nil, kindTokens, uint64(id)+1))
	defer it.Close()
	return it.First(), it.Err()
}

// KeyBuckets lists at most limit token buckets of a group's keys whose hashes are greater than after, in the order of
// their hashes. A bucket may have run out.
func (s *QueueStateMachine) KeyBuckets(id GroupID, after uint64, limit int) (list []TokenBucket, err error) {
	defer recoverFault(&err)
	it := openIter(s.shard, appendKey2(nil, kindTokens, uint64(id), after), appendKey1(nil, kindTokens, uint64(id)+1))
	defer it.Close()
	list = make([]TokenBucket, 0, min(max(limit, 0), MaxTokenBuckets))
	for ok := it.First(); ok && len(list) < limit; ok = it.Next() {
		if hash := lastU64(it.Key()); hash != after {
			value, err := it.Value()
			check(err)
			list = append(list, TokenBucket{Hash: hash})
			check(list[len(list)-1].decode(value))
		}
	}
	return list, it.Err()
}

// Holds lists at most limit token buckets of a group that have a hold, in the order of their hashes from one on. A hold
// may have run out.
func (s *QueueStateMachine) Holds(id GroupID, from uint64, limit int) (list []TokenBucket, err error) {
	defer recoverFault(&err)
	it := openIter(s.shard, appendKey2(nil, kindHold, uint64(id), from), appendKey1(nil, kindHold, uint64(id)+1))
	defer it.Close()
	for ok := it.First(); ok && len(list) < limit; ok = it.Next() {
		if b, found := readTokenBucket(s.shard, id, lastU64(it.Key())); found {
			list = append(list, b)
		}
	}
	return list, it.Err()
}

// TokenBucketsEnd returns when an idle shard should remove token buckets: when the last one has ended, or a day after
// the first; 0 if none is stored.
func (s *QueueStateMachine) TokenBucketsEnd() (at Stamp, err error) {
	defer recoverFault(&err)
	s.mu.RLock()
	from := s.aged.tokens
	s.mu.RUnlock()
	it := openIter(s.shard, appendKey1(nil, kindTokensAge, uint64(from)), []byte{kindTokensAge + 1})
	defer it.Close()
	if it.First() {
		if at = Stamp(be.Uint64(it.Key()[1:])) + Day; it.Last() {
			at = min(at, Stamp(be.Uint64(it.Key()[1:]))) + forgetLag + 1
		}
	}
	return at, it.Err()
}
