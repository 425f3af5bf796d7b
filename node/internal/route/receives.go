package route

import (
	"context"
	"sync"
)

// openReceives is the forwarded receives of a host, and their polls of other hosts. The zero value is ready.
type openReceives struct {
	running sync.WaitGroup

	mu      sync.Mutex
	stopped bool
	cancels map[context.Context]context.CancelFunc
}

// begin returns a context that also ends at StopReceives, or at once if that has been called.
func (o *openReceives) begin(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped {
		cancel()
		return ctx, cancel
	}
	if o.cancels == nil {
		o.cancels = map[context.Context]context.CancelFunc{}
	}
	o.cancels[ctx] = cancel
	o.running.Add(1)
	return ctx, func() {
		cancel()
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.cancels, ctx)
		o.running.Done()
	}
}

// StopReceives ends the forwarded receives, and refuses new ones with ShuttingDown. It waits until their polls have
// returned, and have given back what no consumer will get, or until ctx ends.
func (r *Router) StopReceives(ctx context.Context) {
	o := &r.receives
	o.mu.Lock()
	o.stopped = true
	for _, cancel := range o.cancels {
		cancel()
	}
	o.mu.Unlock()
	idle := make(chan struct{})
	go func() { // pollGrace ends this wait.
		o.running.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}
