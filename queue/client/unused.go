package client

import (
	"maps"
	"time"
)

// unusedFor is the least time for which a client remembers a queue. A partition remembers a producer for a day.
const unusedFor = 25 * time.Hour

// unusedQueues lets a client forget queues, because a client does not hear of a deletion. Guarded by Client.mu.
//
// When the client first uses a queue, it forgets the queues that have been unused for a day or two. A client with a
// fixed producer id keeps their seqs, because that client cannot start a new epoch.
type unusedQueues struct {
	looked    time.Time
	nextEpoch uint64 // above those of all forgotten streams, so that a new stream never repeats a seq
}

// forgetUnusedLocked forgets the queues that were not used since the last look, if that look is long enough ago.
func (c *Client) forgetUnusedLocked() {
	now := c.opts.Clock.Now()
	if now.Sub(c.unused.looked) < unusedFor {
		return
	}
	c.unused.looked = now
	for _, p := range c.open.all() {
		p.placer.unused = false
	}
	maps.DeleteFunc(c.placers, func(_ string, l *placer) bool { return l.unused })
	for _, l := range c.placers {
		l.unused = true
	}
	maps.DeleteFunc(c.streams, func(k streamKey, s *stream) bool {
		if !c.randomProducer || c.placers[k.queue] != nil || !s.mu.TryLock() { // that lock is above Client.mu
			return false
		}
		defer s.mu.Unlock()
		c.unused.nextEpoch = max(c.unused.nextEpoch, s.epoch+1)
		return true
	})
}
