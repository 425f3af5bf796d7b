package home

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

// A scan with key order must cross every waiting key before it reaches a newer message. To look up each key's bucket,
// track its head and then spill it would cost several times the read. So once the wait list is in use, a scan that
// began at the first message reads the stored buckets in their own order, and lists a waiting head at once.

const (
	// bucketsPerMessage is how many buckets are loaded for each scanned message. They cost less than one lookup.
	bucketsPerMessage = 16
	closedKeyBytes    = 16
)

// closedKey says that a key gets no message before a time.
type closedKey struct {
	key   flowKey
	until time.Duration
}

// closedKeys is a cache of when keys open, in the order of their hashes. It may lack any key, and a time may be too
// early, but never too late. The zero value is empty, and loads from the beginning.
type closedKeys struct {
	list     []closedKey
	loadedTo flowKey
	complete bool
}

func (c *closedKeys) find(key flowKey) *closedKey {
	i, ok := slices.BinarySearchFunc(c.list, key, func(x closedKey, key flowKey) int { return cmp.Compare(x.key, key) })
	if !ok {
		return nil
	}
	return &c.list[i]
}

// forget must precede each change of a key's bucket.
func (c *closedKeys) forget(key flowKey) {
	if x := c.find(key); x != nil {
		x.until = 0
	}
}

// weight is the memory, counted in tracked messages.
func (c *closedKeys) weight() int { return len(c.list) * closedKeyBytes / entryBytes }

// loadClosed reads the next n stored buckets, as long as fewer than most keys are cached.
func (t *limiter) loadClosed(n, most int) error {
	s := &t.store
	c := &s.closed
	if n = min(n, most-len(c.list)); n <= 0 || c.complete || !s.hasKeys {
		return nil
	}
	page, err := s.reader.KeyBuckets(s.group, uint64(c.loadedTo), n)
	if err != nil {
		return err
	}
	for i := range page {
		b := s.convert(&page[i], t.keyPace)
		if until := b.opensAt(t.keyPace); until > s.clock.now && t.keys[b.key] == nil {
			c.list = append(c.list, closedKey{b.key, until})
		}
		c.loadedTo = b.key
	}
	c.complete = len(page) < n
	return nil
}

// crossesKeys says whether the scan is among the messages that were there when it began, and many of them wait.
func (l *Ledger) crossesKeys(lv *level) bool {
	return l.keyed && lv.scan <= l.backlogEnd && lv.waits.inUse()
}

// listHead puts a scanned message into the wait list if it is the first of its key, and has to wait for a time.
func (l *Ledger) listHead(w *waitList, d *queue.Deliverable, now time.Duration, stamp queue.Stamp) bool {
	if stamp == 0 || len(d.Key) == 0 || d.HasLease || l.chains[string(d.Key)] != nil {
		return false
	}
	key, tally := flowKeyOf(d.Key), waitTally{first: max(d.Retry.NotBefore, d.VisibleAt), heads: 1}
	if x := l.limits.store.closed.find(key); x != nil && tally.first <= stamp {
		tally.first, tally.throttled = openingStamp(x.until, now, stamp), 1
	}
	tally.first = min(tally.first, cmp.Or(d.ExpiresAt, queue.MaxStamp))
	if tally.first <= stamp || w.slotOf(key) != nil || !l.keyRange.has(key) {
		return false
	}
	s := w.slotFor(tally.first, stamp, false)
	w.setKey(key, s)
	s.add(tally)
	w.push(s, d.Address)
	return true
}
