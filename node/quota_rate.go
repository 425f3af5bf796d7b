package node

import (
	"math"
	"sync"
	"time"
)

// publishRate is a token bucket that holds one second's worth of messages and can go into debt. rate.Limiter can
// neither charge more than its burst nor take a part of a charge back. Safe for concurrent use.
type publishRate struct {
	perSecond float64

	mu     sync.Mutex
	spent  float64 // above perSecond: a debt
	looked time.Time
}

// take charges a whole batch, or charges nothing and returns how long to wait. A batch that is larger than the bucket
// passes when the bucket is full.
func (r *publishRate) take(messages int, now time.Time) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.After(r.looked) {
		r.spent, r.looked = max(r.spent-now.Sub(r.looked).Seconds()*r.perSecond, 0), now
	}
	if lacks := r.spent - max(r.perSecond-float64(messages), 0); lacks > 0 {
		return time.Duration(math.Ceil(lacks / r.perSecond * float64(time.Second)))
	}
	r.spent += float64(messages)
	return 0
}

// refund takes back the charge for messages that were not stored.
func (r *publishRate) refund(messages int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spent = max(r.spent-float64(messages), 0)
}
