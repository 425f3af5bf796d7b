package client

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/code"
)

// outageWarnings keeps all lanes of a consumer to one warning a minute.
type outageWarnings struct {
	mu   sync.Mutex
	next time.Time
}

func (w *outageWarnings) allow(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Before(w.next) {
		return false
	}
	w.next = now.Add(time.Minute)
	return true
}

// watched makes a call that begins now warn of its failed tries, once the call has lasted for AttemptTimeout. Consume
// tries for ever, so a wrong address would else look like an empty queue. A failover is too short for a warning.
func (l *consumer) watched(h how) how {
	clock := l.c.opts.Clock
	began := clock.Now()
	h.failed = func(e *code.Error) {
		now := clock.Now()
		if e.Code != code.Cancelled && now.Sub(began) >= l.c.opts.AttemptTimeout && l.outage.allow(now) {
			l.c.log.Warn("a consumer is not served, and keeps trying", zap.String("queue", l.queue),
				zap.String("group", l.group), zap.String("error", e.Error()))
		}
	}
	return h
}
