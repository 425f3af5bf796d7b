package store

import (
	"sync"
	"time"
)

const (
	// stallLogAfter and flushLogAfter keep the short waits of a busy store out of the log.
	stallLogAfter = time.Second
	flushLogAfter = 10 * time.Second
	// levelsPatience bounds how long Health waits for Pebble's metrics, which wait for a write of the manifest.
	levelsPatience = 500 * time.Millisecond
)

// Health says whether the store keeps up with its writers.
type Health struct {
	// Stalled is set while Pebble holds all writes back. StalledTotal is the time of all stalls, the present one too.
	Stalled      bool
	StalledTotal time.Duration
	// Flushing is for how long the present flush has run, 0 if none does. Sync waits for it.
	Flushing time.Duration
	// L0Sublevels stall writes at 64. CompactionDebtBytes is Pebble's estimate of the work that is left.
	L0Sublevels         int
	CompactionDebtBytes uint64
	// DiskBytes is the size of the store's files.
	DiskBytes uint64
	// LevelsWait is for how long the read of those three numbers has waited for Pebble, 0 if they are fresh.
	LevelsWait time.Duration
}

// Health returns within a second even if the disk hangs; the numbers of the levels are then the last known ones. It may
// be called after Close.
func (s *Store) Health() Health {
	var h Health
	h.L0Sublevels, h.CompactionDebtBytes, h.DiskBytes = s.health.levels.read(s)
	h.LevelsWait = s.health.levels.waited()
	h.Stalled, _, h.StalledTotal = s.health.stall.read()
	_, h.Flushing, _ = s.health.flush.read()
	return h
}

type health struct {
	stall, flush waitClock
	levels       levelsReader
}

// waitClock times a wait of which there is one at a time, and logs a long wait and its end.
type waitClock struct {
	mu    sync.Mutex
	began time.Time // zero: nothing waits
	total time.Duration
	timer *time.Timer
	over  func(time.Duration) // logs the end; nil if the wait was not logged
}

func (w *waitClock) begin(log Logger, after time.Duration, what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	w.began = began
	w.timer = time.AfterFunc(after, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if log != nil && w.began.Equal(began) {
			log.Errorf("store: stalled for %v: %s: check the disk", after, what)
			w.over = func(took time.Duration) { log.Infof("store: the stall is over after %v: %s", took, what) }
		}
	})
}

func (w *waitClock) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.began.IsZero() {
		return
	}
	w.timer.Stop()
	took := time.Since(w.began)
	if w.over != nil {
		w.over(took.Round(time.Millisecond))
	}
	w.began, w.total, w.over = time.Time{}, w.total+took, nil
}

func (w *waitClock) read() (waiting bool, present, total time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if waiting = !w.began.IsZero(); waiting {
		present = time.Since(w.began)
	}
	return waiting, present, w.total + present
}

// levelsReader reads Pebble's metrics in at most one goroutine.
type levelsReader struct {
	reads sync.WaitGroup

	mu        sync.Mutex
	busy      bool
	began     time.Time // of the newest read
	closed    bool
	sublevels int
	debt      uint64
	disk      uint64
}

func (r *levelsReader) read(s *Store) (sublevels int, debt, disk uint64) {
	if done := r.refresh(s); done != nil {
		select {
		case <-done:
		case <-time.After(levelsPatience):
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sublevels, r.debt, r.disk
}

func (r *levelsReader) waited() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.busy {
		return 0
	}
	return time.Since(r.began)
}

// refresh begins a read. It returns nil if a read is under way or the store is closed.
func (r *levelsReader) refresh(s *Store) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy || r.closed {
		return nil
	}
	r.busy, r.began = true, time.Now()
	done := make(chan struct{})
	r.reads.Go(func() {
		defer close(done)
		m := s.Metrics()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.busy, r.sublevels, r.debt = false, int(m.Levels[0].Sublevels), m.Compact.EstimatedDebt
		r.disk = m.DiskSpaceUsage()
	})
	return done
}

func (r *levelsReader) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.reads.Wait()
}
