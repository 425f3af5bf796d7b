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
	// starvedAfter is how long a home's reads must fail before it asks to be replaced.
	starvedAfter = 2 * time.Second
	// starvedFor is how long a failed read counts. Consumers that were refused may pause that long.
	starvedFor = 5 * time.Second
)

// leaseWatch notices that a home gets no lease. Its host may look healthy, and its replica level: a link that loses
// packets holds up one connection and not the next. The zero value is ready to use. Safe for concurrent use.
type leaseWatch struct {
	mu          sync.Mutex
	first, last time.Time // the beginning and the end of the present series of reads that gave no lease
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

func (w *leaseWatch) took(began, ended time.Time, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ok && ended.Sub(began) < lateRead {
		w.first, w.last = time.Time{}, time.Time{}
		return
	}
	if began.Sub(w.last) >= starvedFor {
		w.first = began
	}
	w.last = ended
}

// starved says whether the reads have given no lease for starvedAfter, and up to now.
func (w *leaseWatch) starved(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.Sub(w.first) >= starvedAfter && now.Sub(w.last) < starvedFor
}
