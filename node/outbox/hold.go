package outbox

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue/code"
)

const (
	// holdPoll is how often a worker looks whether a hold has ended.
	holdPoll = 200 * time.Millisecond
	// holdPatience is when letters that wait for a backup count as parked. A usual backup should alarm nobody.
	holdPatience = 5 * time.Minute
)

// Holds keeps letters in their shard while a backup has yet to save it. Targets may implement it. A hold is an error
// with the code Backpressure.
type Holds interface {
	// Held answers at once, from what this host knows.
	Held() error
	// MayLeave returns nil if no backup can miss the copies that were stored before the call.
	MayLeave(ctx context.Context) error
}

// isHeld spares a step that could not mark its letters.
func (s *step) isHeld() bool {
	if h, ok := s.w.b.o.Targets.(Holds); ok {
		s.held = h.Held()
	}
	return s.held != nil
}

// mayMark says whether the letters that the step has published may be marked as exported.
func (s *step) mayMark() (bool, error) {
	h, ok := s.w.b.o.Targets.(Holds)
	if !ok || s.exported == 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	err := h.MayLeave(ctx)
	if code.Is(err, code.Backpressure) {
		s.held = err
		return false, nil
	}
	return err == nil, err
}

// awaitBackup waits until the hold that a step has met ends, or the group changes.
func (w *worker) awaitBackup(s *step) {
	o := &w.b.o
	for began := o.Now(); w.b.ctx.Err() == nil && s.isHeld(); {
		if g, _ := o.State.Group(w.id); g.Home != o.Self || g.Exports == 0 || g.ConfigVersion != s.group.ConfigVersion {
			return
		}
		if o.Now()-began > holdPatience {
			w.park(&Parked{Err: s.held, Number: uint64(s.low), At: s.first, Queue: s.group.Config.DeadLetterQueue})
		}
		select {
		case <-o.After(holdPoll):
		case <-w.b.ctx.Done():
		}
	}
}
