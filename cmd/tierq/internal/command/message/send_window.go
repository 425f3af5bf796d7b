package message

import (
	"sync"
	"time"
)

// minLinesInFlight is the initial and the smallest size of a sendWindow, in lines.
const minLinesInFlight = 32

// sendWindow is the flow control of `tierq send --lines`. It limits the unconfirmed lines to as many as the fleet can
// store well within the publish timeout. The limit is needed because a line's timeout starts when the line is read:
// under a publish rate limit, the last lines of a full buffer would time out before they were sent.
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

// enter blocks until the window has room for another line, and then takes that place.
func (w *sendWindow) enter() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.out >= w.size {
		w.room.Wait()
	}
	w.out++
}

// leave frees the place of a line whose publish took the given time. A fast publish grows the window by one line, so
// the window doubles with each full round of fast publishes. A slow publish shrinks it by one line.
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
