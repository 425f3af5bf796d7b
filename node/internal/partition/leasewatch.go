package partition

import (
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/home"
)

const (
	// lateRead is the time from which a read leaves too little of the lease that it grants.
	lateRead = 2 * home.DefaultHomeLease / 3
	// starvedAfter is how long a home's reads must be late before it gives its groups up.
	starvedAfter = 2 * time.Second
)

// leaseWatch notices that a home gets no lease. Its host may look healthy: a link that loses packets holds up Raft's
// busy connection far more than the pulses. The zero value is ready to use. Safe for concurrent use.
type leaseWatch struct {
	mu          sync.Mutex
	first, last time.Time // the beginning and the end of the present series of late reads
}

// timed returns a read barrier that tells the watch of each outcome.
func (w *leaseWatch) timed(read func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		began := time.Now()
		err := read(ctx)
		w.took(began, time.Now(), err == nil)
		return err
	}
}

// took takes a read. A quick refusal, as during an election, says nothing about this host.
func (w *leaseWatch) took(began, ended time.Time, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case ended.Sub(began) >= lateRead:
		if began.Sub(w.last) >= starvedAfter {
			w.first = began
		}
		w.last = ended
	case ok:
		w.first, w.last = time.Time{}, time.Time{}
	}
}

// reset forgets the reads so far.
func (w *leaseWatch) reset() { w.took(time.Time{}, time.Time{}, true) }

// starved says whether the reads have been late for starvedAfter, and up to now.
func (w *leaseWatch) starved(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.Sub(w.first) >= starvedAfter && now.Sub(w.last) < starvedAfter
}
