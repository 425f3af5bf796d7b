package client

import (
	"log"
	"sync"

	"go.uber.org/zap"
)

// maxWarned bounds warnedQueues. Beyond it, warnings are repeated.
const maxWarned = 1024

// warnedQueues are the queues whose warning has been passed on.
type warnedQueues struct {
	mu    sync.Mutex
	names map[string]bool
}

// first notes a queue, and reports whether it is new.
func (w *warnedQueues) first(queue string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.names[queue] {
		return false
	}
	if w.names == nil || len(w.names) == maxWarned {
		w.names = map[string]bool{}
	}
	w.names[queue] = true
	return true
}

// heardWarning passes on the warning of a receive or a stream, which may be empty.
func (c *Client) heardWarning(queue, text string) {
	switch {
	case text == "" || !c.warned.first(queue):
	case c.opts.OnWarning != nil:
		c.opts.OnWarning(queue, text)
	case c.log.Core().Enabled(zap.ErrorLevel):
		c.log.Warn(text, zap.String("queue", queue))
	default:
		log.Printf("tierq: %s", text)
	}
}
