// Package faketime runs tests in bubbles of testing/synctest, in a way that does not crash the race detector.
//
// All timers of a bubble share one context of the race detector, and a timer that is already due fires on the thread
// that looks at it. Two such timers on two threads corrupt the context, and the detector ends the process with
// "CHECK failed" or SIGSEGV (https://go.dev/issue/78156). The detector needs no second thread to find a race.
package faketime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test is [synctest.Test]. Under the race detector, the process has one processor while any bubble runs.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceDetector {
		running.enter()
		defer running.leave()
	}
	synctest.Test(t, f)
}

var running bubbles

// bubbles counts those of parallel tests, so that only the last to end gives the processors back.
type bubbles struct {
	mu         sync.Mutex
	count      int
	processors int // before the first began
}

func (b *bubbles) enter() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count++; b.count == 1 {
		b.processors = runtime.GOMAXPROCS(1)
	}
}

func (b *bubbles) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count--; b.count == 0 {
		runtime.GOMAXPROCS(b.processors)
	}
}
