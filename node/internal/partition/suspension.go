package partition

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// errSuspended interrupts a receive that is at its group's home when the group is suspended.
var errSuspended = errors.New("the group's deliveries are suspended")

// suspensions keeps receives away from a group's home for a few seconds, while a move has some of the group's messages
// in two places. Unlike a pause, a suspension is only in memory, ends by itself, and is no error for a consumer. The
// zero value is ready, and safe for concurrent use.
type suspensions struct {
	mu       sync.Mutex
	until    map[suspension]time.Time
	changed  chan struct{} // closed at the next change of until; nil if nobody waits
	admitted map[*admittedReceive]struct{}
}

// suspension is one caller's suspension of a group.
type suspension struct {
	group string
	id    uint64
}

// admittedReceive is a receive that may lease messages.
type admittedReceive struct {
	group     string
	interrupt context.CancelCauseFunc
	left      chan struct{} // closed when it leases nothing any more; nil if nobody waits
}

// set lets a suspension last for a time from now on, or with 0 ends it. It returns when no receive can lease a message
// of a suspended group any more.
func (s *suspensions) set(ctx context.Context, which suspension, d time.Duration) error {
	var leaving []chan struct{}
	s.mu.Lock()
	now := time.Now()
	if s.until == nil {
		s.until = map[suspension]time.Time{}
	}
	s.until[which] = now.Add(d)
	maps.DeleteFunc(s.until, func(_ suspension, end time.Time) bool { return !end.After(now) })
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
	for r := range s.admitted {
		if d > 0 && r.group == which.group {
			if r.left == nil {
				r.left = make(chan struct{})
			}
			r.interrupt(errSuspended)
			leaving = append(leaving, r.left)
		}
	}
	s.mu.Unlock()
	for _, left := range leaving {
		select {
		case <-left:
		case <-ctx.Done():
			return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
		}
	}
	return nil
}

// admit registers a receive, unless its group is suspended. It then returns for how long, and what tells of a change.
func (s *suspensions) admit(r *admittedReceive) (left time.Duration, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for which, end := range s.until {
		if remaining := time.Until(end); remaining <= 0 {
			delete(s.until, which)
		} else if which.group == r.group {
			left = max(left, remaining)
		}
	}
	if left > 0 {
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		return left, s.changed
	}
	if s.admitted == nil {
		s.admitted = map[*admittedReceive]struct{}{}
	}
	s.admitted[r] = struct{}{}
	return 0, nil
}

func (s *suspensions) leave(r *admittedReceive) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.admitted, r); r.left != nil {
		close(r.left)
	}
}

// receiveFunc is home.Keeper.Receive.
type receiveFunc func(context.Context, string, home.ReceiveRequest) ([]home.Delivery, error)

// receive calls lease while the group is not suspended. A receive spends its own wait on a suspension, and then returns
// empty.
func (s *suspensions) receive(ctx context.Context, group string, req home.ReceiveRequest,
	lease receiveFunc) ([]home.Delivery, error) {
	for end := time.Now().Add(req.Wait); ; req.Wait = max(time.Until(end), 0) {
		own, interrupt := context.WithCancelCause(ctx)
		r := &admittedReceive{group: group, interrupt: interrupt}
		left, changed := s.admit(r)
		if changed == nil {
			got, err := lease(own, group, req)
			s.leave(r)
			if interrupt(nil); len(got) > 0 || !errors.Is(context.Cause(own), errSuspended) {
				return got, err
			}
			continue
		}
		if interrupt(nil); req.Wait <= 0 {
			return nil, nil
		}
		if req.Memory != nil {
			req.Memory.Idle()
		}
		select {
		case <-changed:
		case <-time.After(min(left, req.Wait)):
		case <-ctx.Done():
			return lease(ctx, group, req) // It leases nothing, and words the error.
		}
	}
}

// ActSuspended is Act for a request that suspends or resumes the group's deliveries.
func (g Group) ActSuspended(ctx context.Context, turns SearchTurns, r api.Act) (*tierqv1.ActOnMessagesResponse, error) {
	p, name := g.p, g.info.Name
	if *r.Suspend == 0 {
		out, err := g.Act(ctx, turns, r)
		if err != nil {
			return nil, err
		}
		return out, p.suspended.set(ctx, suspension{name, r.SuspendID}, 0)
	}
	if err := p.suspended.set(ctx, suspension{name, r.SuspendID}, *r.Suspend); err != nil {
		return nil, err
	}
	// A message whose ack is under way is neither leased nor finished, so the search would call it ready.
	var busy uint64
	for i := 0; r.DryRun && !r.TakeHeld && i < len(r.Addresses); i++ {
		seen, err := p.keeper.Look(name, r.Addresses[i])
		if err != nil {
			return nil, p.withHome(name, err)
		}
		if seen.Leased || seen.Unresolved {
			busy++
		}
	}
	out, err := g.Act(ctx, turns, r)
	if err == nil {
		out.Held = max(out.Held, busy)
	}
	return out, err
}
