package client

import (
	"log"
	"runtime/debug"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/client/internal/failure"
)

// crashed logs that the program's callback did not return, and returns that as an error. It must be called from a
// deferred function with the result of recover, which is nil after runtime.Goexit.
func (l *consumer) crashed(callback string, j *job, recovered any) error {
	err := failure.Crashed(callback, recovered)
	if entry := l.c.log.Check(zap.ErrorLevel, "the "+callback+" did not return"); entry != nil {
		entry.Write(zap.String("queue", l.queue), zap.String("group", l.group), zap.Uint64("address", j.Address),
			zap.String("job", j.ID()), zap.String("reason", err.Error()), zap.Stack("stack"))
	} else { // A program without a Logger must not lose the stack.
		log.Printf("tierq: the %s did not return for message %d of queue %q: %q job=%q\n%s",
			callback, j.Address, l.queue, err, j.ID(), debug.Stack())
	}
	return err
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
					_ = l.crashed("OnSettled callback", js[i], recover())
				}
			}()
			for ; i < n; i++ {
				l.o.OnSettled(js[i].Delivery, rs[i])
			}
		}()
		<-done
	}
}
