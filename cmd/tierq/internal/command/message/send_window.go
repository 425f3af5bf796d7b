package message

import (
	"sync"
	"time"
)

// minLinesInFlight is the window with which `send --lines` begins.
const minLinesInFlight = 32

// sendWindow limits the unanswered lines to what the fleet takes well within the timeout. A line's time runs from when
// the line is read, so under a publish rate the last lines of a full buffer would run out before their turn.
type sendWindow struct {
	slow time.Duration

	mu        sync.Mutex
	room      sync.Cond
	size, out int
}

func newSendWindow(timeout time.Duration) *sendWindow {
	w := &sendWindow{slow: timeout / 16, size: minLinesInFlight}
	w.room.L = &w.mu
	return w
}

// enter waits for room for one line.
func (w *sendWindow) enter() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.out >= w.size {
		w.room.Wait()
	}
	w.out++
}

// leave takes the time that a line's answer took. The window doubles with each round of quick answers.
func (w *sendWindow) leave(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if took > w.slow {
		w.size = max(w.size-1, minLinesInFlight)
	} else {
		w.size = min(w.size+1, maxLinesInFlight)
	}
	w.out--
	w.room.Signal()
}
