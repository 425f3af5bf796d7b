package client

import (
	"fmt"
	"log"
	"runtime/debug"

	"go.uber.org/zap"
)

// crashed logs that the program's callback did not return, and returns the reason. It must be called from a deferred
// function with the result of recover, which is nil after runtime.Goexit.
func (l *consumer) crashed(callback string, j *job, recovered any) string {
	reason := "the " + callback + " called runtime.Goexit"
	if recovered != nil {
		reason = fmt.Sprintf("panic: %v", recovered)
	}
	if entry := l.c.log.Check(zap.ErrorLevel, "the "+callback+" did not return"); entry != nil {
		entry.Write(zap.String("queue", l.queue), zap.String("group", l.group), zap.Uint64("address", j.Address),
			zap.String("reason", reason), zap.Stack("stack"))
	} else { // A program without a Logger must not lose the stack.
		log.Printf("tierq: the %s did not return for message %d of queue %q: %q\n%s",
			callback, j.Address, l.queue, reason, debug.Stack())
	}
	return reason
}

// notifySettled calls OnSettled for each job in order and waits. A call that panics or exits its goroutine ends only
// itself.
func (l *consumer) notifySettled(js []*job, rs []Settled) {
	for i, n := 0, min(len(js), len(rs)); i < n; i++ {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() {
				if i < n {
					l.crashed("OnSettled callback", js[i], recover())
				}
			}()
			for ; i < n; i++ {
				l.o.OnSettled(js[i].Delivery, rs[i])
			}
		}()
		<-done
	}
}
