package monitor

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue/code"
)

// allQueues stands for the id of a queue in a report or a survey of all.
const allQueues = 0

// flights shares the making of reports or surveys among callers. At most one is under way for each queue id, so work
// that hangs holds one goroutine however often it is asked for.
type flights[T any] struct {
	ctx   context.Context // no work begins after its end
	group singleflight.Group
	busy  waitlock.RWMutex // read-locked during work

	mu   sync.Mutex
	next map[uint64]time.Time // the earliest begin of the next work, by queue id
}

type flown[T any] struct {
	began  time.Time
	result T
}

// fresh returns the result of work that began after the call did, or of earlier work that accept takes. accept may be
// nil. Two works for one queue begin at least pause apart.
func (f *flights[T]) fresh(ctx context.Context, queue uint64, pause time.Duration, accept func(T) bool,
	work func() T) (none T, _ error) {
	key, fly := strconv.FormatUint(queue, 10), func() (any, error) { return f.fly(queue, pause, work) }
	for asked := time.Now(); ; { // The second flight began after the call.
		select {
		case r := <-f.group.DoChan(key, fly):
			if r.Err != nil {
				return none, r.Err
			}
			if got := r.Val.(flown[T]); !got.began.Before(asked) || accept != nil && accept(got.result) {
				return got.result, nil
			}
		case <-ctx.Done():
			return none, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
		}
	}
}

func (f *flights[T]) fly(queue uint64, pause time.Duration, work func() T) (flown[T], error) {
	select {
	case <-time.After(f.turn(queue, pause)):
	case <-f.ctx.Done():
	}
	f.busy.RLock()
	defer f.busy.RUnlock()
	if f.ctx.Err() != nil {
		return flown[T]{}, code.New(code.ShuttingDown, "")
	}
	began := time.Now()
	return flown[T]{began, work()}, nil
}

// turn returns how long the next work for a queue must wait.
func (f *flights[T]) turn(queue uint64, pause time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(f.next, func(_ uint64, at time.Time) bool { return at.Before(now) })
	wait := max(0, f.next[queue].Sub(now))
	if f.next == nil {
		f.next = map[uint64]time.Time{}
	}
	f.next[queue] = now.Add(wait + pause)
	return wait
}

// wait returns when no work is under way. The context must have ended.
func (f *flights[T]) wait() {
	f.busy.Lock()
	defer f.busy.Unlock()
}
