package fleettest

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// watchdog ends the process with an explanation if the fake clock can never move again. It judges by the states of the
// goroutines, so a slow machine does not set it off.
type watchdog struct {
	test       string
	seconds    atomic.Int64 // of the fake clock
	done, gone chan struct{}
}

const (
	watchInterval = 2 * time.Second
	// stuckLooks allows for short waits on goroutines outside the bubble.
	stuckLooks = 3
)

// startWatchdog must be called outside the bubble.
func startWatchdog(test string) *watchdog {
	w := &watchdog{test: test, done: make(chan struct{}), gone: make(chan struct{})}
	go w.watch()
	return w
}

func (w *watchdog) stop() {
	close(w.done)
	<-w.gone
}

// feed counts the seconds of the bubble in which it is called.
func (w *watchdog) feed() (stop func()) {
	done := make(chan struct{})
	go func() {
		for tick := time.Tick(time.Second); ; w.seconds.Add(1) {
			select {
			case <-tick:
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

func (w *watchdog) watch() {
	defer close(w.gone)
	for looks := 0; ; {
		before := w.seconds.Load()
		select {
		case <-w.done:
			return
		case <-time.After(watchInterval):
		}
		var stuck []string
		if w.seconds.Load() == before {
			stuck = clockStoppers(allStacks())
		}
		if looks++; len(stuck) == 0 {
			looks = 0
		}
		if looks == stuckLooks {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("%s: these goroutines stop the fake clock. Use package waitlock for a mutex that is "+
				"held during a wait, and package network for a socket.\n\n%s", w.test, strings.Join(stuck, "\n\n")))
		}
	}
}

// stackBuffer is outside the heap, because some tests count the bytes that the process allocates.
var stackBuffer struct {
	mu   sync.Mutex
	text [16 << 20]byte
}

func allStacks() string {
	stackBuffer.mu.Lock()
	defer stackBuffer.mu.Unlock()
	return string(stackBuffer.text[:runtime.Stack(stackBuffer.text[:], true)])
}

var (
	inBubble = regexp.MustCompile(`^goroutine \d+ .*\[([^,]+).*, synctest bubble \d+`)
	blocked  = regexp.MustCompile(`^(sync\.|IO wait|chan |select|semacquire)`)
)

// clockStoppers returns the stacks of a bubble's goroutines whose wait keeps its clock from moving. It returns nil if
// a goroutine of the bubble is at work.
func clockStoppers(stacks string) (stoppers []string) {
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		switch header := inBubble.FindStringSubmatch(stack); {
		case header == nil || strings.Contains(header[1], "(durable)"):
		case blocked.MatchString(header[1]):
			stoppers = append(stoppers, stack)
		default:
			return nil
		}
	}
	return stoppers
}
