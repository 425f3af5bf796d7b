package store

import (
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// The pause after a failed compaction doubles from retryPause to maxCompactionPause. It starts over after
	// failuresKept without a failure.
	maxCompactionPause = 5 * time.Second
	failuresKept       = time.Minute
	// statsPause follows a table whose statistics cannot be read. The statistics of new tables wait that long too.
	statsPause = time.Second
)

// compactionBackoff is Pebble's scheduler of compactions, with a pause after each failure. Pebble would repeat a
// compaction of level 0 at once, and tells of the failure under its own lock, where nothing may wait.
type compactionBackoff struct {
	pebble.CompactionScheduler

	mu       sync.Mutex
	paused   bool
	pause    time.Duration
	failedAt time.Time
}

// newCompactionBackoff wraps the only scheduler that Pebble exports. The default one adds a ticker, which only notices
// that more compactions may run. The store allows one at a time, and resume ends a pause.
//
// The scheduler begins paused, and the caller resumes it once the database is open. An Open that fails frees the caches
// without waiting for the compactions that it has started, and those would then panic.
func newCompactionBackoff() *compactionBackoff {
	scheduler := pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	return &compactionBackoff{CompactionScheduler: scheduler, paused: true}
}

// Register implements pebble.CompactionScheduler.
func (b *compactionBackoff) Register(goroutines int, db pebble.DBForCompaction) {
	b.CompactionScheduler.Register(goroutines, pausedDB{db, b})
}

// failed begins a pause. It does not block.
func (b *compactionBackoff) failed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.paused {
		return
	}
	if time.Since(b.failedAt) >= failuresKept {
		b.pause = 0
	}
	b.paused, b.failedAt, b.pause = true, time.Now(), min(max(2*b.pause, retryPause), maxCompactionPause)
	time.AfterFunc(b.pause, b.resume)
}

// resume ends a pause. The scheduler looks for a waiting compaction whenever a permit returns, and gives no
// permit after Close.
func (b *compactionBackoff) resume() {
	b.mu.Lock()
	b.paused = false
	b.mu.Unlock()
	if ok, permit := b.TrySchedule(); ok {
		permit.Done()
	}
}

// pausedDB allows no compaction during a pause.
type pausedDB struct {
	pebble.DBForCompaction
	backoff *compactionBackoff
}

func (d pausedDB) GetAllowedWithoutPermission() int {
	d.backoff.mu.Lock()
	defer d.backoff.mu.Unlock()
	if d.backoff.paused {
		return 0
	}
	return d.DBForCompaction.GetAllowedWithoutPermission()
}

// inStatsScan says whether the caller runs in Pebble's scan for the statistics of the tables that Open has found. That
// scan starts again at once while a table cannot be read. It is the one source of background errors that holds no lock
// and may wait, and only the stack tells it from the others.
func inStatsScan() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); strings.HasSuffix(frame.Function, ".(*DB).scanReadStateTableStats") {
			return true
		}
	}
	return false
}

// pause waits for d, or until Close.
func (s *Store) pause(d time.Duration) {
	select {
	case <-s.closing.Done():
	case <-time.After(d):
	}
}
