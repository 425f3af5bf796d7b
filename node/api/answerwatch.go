package api

import (
	"context"
	"sync"
	"time"
)

// silentPoll is how often the stream of a silent consumer asks for messages.
const silentPoll = time.Second

// answerWatch takes a stream off the home's wait list once its consumer has been silent for a whole lease. That
// consumer may have vanished, which pings show only after 20 s, and would get the same message again and again. Its
// stream polls, so consumers that wait come first. The zero value awaits no answer. Safe for concurrent use.
type answerWatch struct {
	mu       sync.Mutex
	due      time.Time     // zero: the consumer has sent something since its last message
	answered chan struct{} // exists while the stream pauses
}

// sent notes a message for the consumer.
func (w *answerWatch) sent(lease time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due.IsZero() && lease > 0 {
		w.due = time.Now().Add(lease - lease/10) // The wait must end before the message is ready again.
	}
}

// heard notes a request of the consumer.
func (w *answerWatch) heard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due = (time.Time{}); w.answered != nil {
		close(w.answered)
		w.answered = nil
	}
}

// nextWait returns how long the next receive may wait, up to limit. For a silent consumer it pauses first.
func (w *answerWatch) nextWait(ctx context.Context, limit time.Duration) time.Duration {
	w.mu.Lock()
	left := time.Until(w.due)
	if w.due.IsZero() {
		left = limit
	}
	if left >= time.Millisecond { // A forwarded receive counts whole milliseconds, and would return at once.
		w.mu.Unlock()
		return min(left, limit)
	}
	answered := make(chan struct{})
	w.answered = answered
	w.mu.Unlock()
	select {
	case <-answered:
		return limit
	case <-time.After(silentPoll):
	case <-ctx.Done():
	}
	return 0
}
