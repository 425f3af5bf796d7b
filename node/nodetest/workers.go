package nodetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Go runs a worker in a goroutine. The worker's context ends when stop is called, or before the hosts stop; both wait
// until run has returned. If run returns an error other than its context's, then the test fails, and so do Advance and
// WaitIdle from then on.
func (f *Fleet) Go(run func(ctx context.Context) error) (stop func()) {
	if f.t != nil {
		f.t.Helper()
	}
	w, err := f.workers.start(run)
	f.must("Go", err)
	return func() {
		if f.t != nil {
			f.t.Helper()
		}
		f.must("stop", w.stop())
	}
}

// workers are the goroutines of Fleet.Go.
type workers struct {
	mu      sync.Mutex
	all     []*worker
	closed  bool
	failure error
}

type worker struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (ws *workers) start(run func(context.Context) error) (*worker, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.closed {
		return nil, errClosed
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &worker{cancel: cancel, done: make(chan struct{})}
	ws.all = append(ws.all, w)
	go func() {
		defer close(w.done)
		if err := run(ctx); err != nil && (ctx.Err() == nil || !errors.Is(err, context.Canceled)) {
			ws.mu.Lock()
			defer ws.mu.Unlock()
			ws.failure = errors.Join(ws.failure, fmt.Errorf("a worker has failed: %w", err))
		}
	}()
	return w, nil
}

func (ws *workers) failed() error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.failure
}

func (ws *workers) close() (err error) {
	ws.mu.Lock()
	ws.closed = true
	ws.mu.Unlock()
	for _, w := range ws.all {
		w.cancel()
	}
	for _, w := range ws.all {
		if err = w.stop(); err != nil {
			break
		}
	}
	return errors.Join(ws.failed(), err)
}

// stopPatience is longer than the 30 s for which Consume lets its handlers go on by default.
const stopPatience = time.Minute

func (w *worker) stop() error {
	w.cancel()
	select {
	case <-w.done:
		return nil
	case <-time.After(stopPatience):
		return fmt.Errorf("a worker still runs %v after its context has ended", stopPatience)
	}
}
