package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// watchEvery is the precision of the deadlines of bodies and answers.
const watchEvery = 500 * time.Millisecond

// watch looks at a transfer while the transfer lasts. The deadlines of net/http do not serve: on HTTP/2 each change is
// a message to the connection's goroutine.
type watch struct {
	moved atomic.Int64 // bytes since start

	mu         sync.Mutex
	timer      *time.Timer
	on, closed bool
	seen       int64
	age, idle  time.Duration // counted in ticks, so that a pause of this process is not held against the client
}

// watcher judges a transfer. check runs under watch.mu, and never after stop or close has returned.
type watcher interface {
	check(age, idle time.Duration, moved int64) (goOn bool)
}

func (w *watch) start(by watcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.moved.Store(0)
	w.on, w.seen, w.age, w.idle = true, 0, 0, 0
	if w.timer == nil {
		w.timer = time.AfterFunc(watchEvery, func() { w.tick(by) })
		return
	}
	w.timer.Reset(watchEvery)
}

func (w *watch) tick(by watcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.on || w.closed {
		return
	}
	w.age += watchEvery
	w.idle += watchEvery
	if moved := w.moved.Load(); moved != w.seen {
		w.seen, w.idle = moved, 0
	}
	if by.check(w.age, w.idle, w.seen) {
		w.timer.Reset(watchEvery)
	}
}

func (w *watch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.on = false
	w.timer.Stop()
}

// close ends the watch for good. A stream's reader may outlive its handler, but the ResponseWriter does not.
func (w *watch) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
}

// longAgo is a deadline that interrupts a read or write at once.
var longAgo = time.Unix(1, 0)
