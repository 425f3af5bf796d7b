package queue

// tokensName names a token bucket in a shard.
type tokensName struct {
	group GroupID
	hash  uint64
}

func (n tokensName) key(dst []byte, kind byte) []byte {
	return appendKey2(dst, kind, uint64(n.group), n.hash)
}

func (n tokensName) ageKey(dst []byte, end Stamp) []byte {
	return be.AppendUint64(appendKey2(dst, kindTokensAge, uint64(end), uint64(n.group)), n.hash)
}

// tokensNameOf reads the name at the end of a key of any of the three kinds.
func tokensNameOf(key []byte) tokensName {
	return tokensName{GroupID(lastU64(key[:len(key)-8])), lastU64(key)}
}

// storeTokenBuckets keeps each bucket that has a higher version than the stored one, whatever became of the command's
// messages: their hand-outs have taken place.
func (t *tx) storeTokenBuckets(id GroupID, list []TokenBucket) {
	for i := range list {
		b, name := &list[i], tokensName{id, list[i].Hash}
		old, found := readTokenBucket(t.r, id, b.Hash)
		if b.Version <= old.Version {
			continue
		}
		t.b.Set(name.key(t.key[:0], kindTokens), b.encode(t.val[:0]))
		if !found {
			t.meta.tokenBuckets++
		} else if old.End != b.End {
			t.b.Delete(name.ageKey(t.key[:0], old.End))
		}
		if !found || old.End != b.End {
			t.b.Set(name.ageKey(t.key[:0], b.End), nil)
		}
		if b.HeldUntil != 0 {
			t.b.Set(name.key(t.key[:0], kindHold), nil)
		} else if old.HeldUntil != 0 {
			t.b.Delete(name.key(t.key[:0], kindHold))
		}
		if t.tokens == nil {
			t.tokens, t.tokensFrom = make(map[tokensName]bool, len(list)), MaxStamp
		}
		t.tokens[name], t.tokensFrom = true, min(t.tokensFrom, b.End)
	}
}

// forgetTokenBuckets removes buckets whose end has come, and more than the command has stored.
func (t *tx) forgetTokenBuckets() {
	s, clock := t.s, t.meta.Clock
	if s.tokensFrom > clock {
		return
	}
	most := t.mayForget(len(t.tokens))
	s.tokensFrom = forgetAged(s.shard, kindTokensAge, s.tokensFrom, clock, most, func(key []byte) {
		name := tokensNameOf(key)
		if t.tokens[name] {
			return
		}
		t.meta.tokenBuckets--
		t.b.Delete(key)
		t.b.Delete(name.key(t.key[:0], kindTokens))
		if hold := name.key(t.key[:0], kindHold); t.has(hold) {
			t.b.Delete(hold)
		}
	})
}

// dropTokenBuckets removes the buckets of a deleted group. Their keys by age stay until their time.
func (t *tx) dropTokenBuckets(id GroupID) {
	for _, kind := range [...]byte{kindTokens, kindHold} {
		t.b.DeleteRange(appendKey1(nil, kind, uint64(id)), appendKey1(nil, kind, uint64(id)+1))
	}
}

// tokenBuckets checks the two indexes of token buckets.
func (c *checker) tokenBuckets(groups []*group) {
	live := map[GroupID]bool{}
	for _, g := range groups {
		live[g.id] = true
	}
	var expected, found keySum
	c.each(kindTokens, func(key, value []byte) {
		var b TokenBucket
		check(b.decode(value))
		name := tokensNameOf(key)
		if expected.add(name.ageKey(c.key[:0], b.End)); b.HeldUntil != 0 {
			expected.add(name.key(c.key[:0], kindHold))
		}
	})
	var aged uint64
	c.each(kindTokensAge, func(key, _ []byte) {
		if aged++; live[tokensNameOf(key).group] {
			found.add(key)
		}
	})
	c.each(kindHold, func(key, _ []byte) { found.add(key) })
	sameCounts(16, tally{"token buckets", c.meta.tokenBuckets, aged})
	invariant(16, found == expected, "token buckets need %d index keys, and %d others are stored", expected.n, found.n)
}
