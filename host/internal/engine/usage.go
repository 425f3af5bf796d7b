package engine

import (
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
)

// usageWait is how long a report waits for the lock of one replica's state.
const usageWait = 50 * time.Millisecond

// lastUsage caches how much a replica stores, for the reports to the other hosts. An apply holds the state's lock while
// the store stalls, and the reports must go on then, because they announce the stall. The zero value is ready to use.
// Safe for concurrent use.
type lastUsage struct {
	mu      sync.Mutex
	usage   queue.Usage
	waiting bool // a read waits for the state's lock
}

// of returns the usage of a state. If the state stays locked for usageWait, it returns the last known usage.
func (l *lastUsage) of(state queue.Reader) queue.Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting {
		return l.usage
	}
	if s, ok := state.(interface{ TryUsage() (queue.Usage, bool) }); ok {
		if usage, free := s.TryUsage(); free {
			l.usage = usage
			return usage
		}
	}
	l.waiting = true
	l.mu.Unlock()
	read, timer := make(chan struct{}), time.NewTimer(usageWait)
	go func() { // The goroutine ends when the apply releases the lock.
		usage := queue.UsageOf(state)
		l.mu.Lock()
		l.usage, l.waiting = usage, false
		l.mu.Unlock()
		close(read)
	}()
	select {
	case <-read:
	case <-timer.C:
	}
	timer.Stop()
	l.mu.Lock()
	return l.usage
}
