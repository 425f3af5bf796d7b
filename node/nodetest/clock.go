package nodetest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue/home"
)

// maxAhead bounds how far a clock is moved in all. Each hour costs each partition a command.
const maxAhead = 10 * 366 * 24 * time.Hour

// Now returns the hosts' time: the machine's, moved on by each Advance. Use it for a message's due time.
func (f *Fleet) Now() time.Time { return time.Now().Round(0).Add(f.moved()) }

func (f *Fleet) moved() time.Duration { return time.Duration(f.ahead.Load()) }

// Advance moves the clock of all hosts on by d, in one step; the clock also keeps running by itself. Delays, backoffs,
// leases, times to live, retention, dedup windows and schedules go by that clock. For a schedule a step is an outage,
// so its policy for missed times holds. When Advance returns, a receive sees the effect, and waiting consumers are
// being served. The steps of a fleet may sum to ten years.
//
// The clocks of workers do not move, so for the hosts each worker is frozen during d. A lease that ends within d runs
// out and counts as an attempt, even if Consume would have extended it or is about to ack it. The backoff counts from
// the lease's end. Call WaitIdle first unless you want that. The wait of a long poll, a handler's time limit and the
// rates of quotas stay on the machine's clock.
//
// If too few hosts run for a quorum, Advance only moves the clock.
func (f *Fleet) Advance(d time.Duration) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("Advance(%v)", d), f.change(func() error { return f.advance(d) }))
}

func (f *Fleet) advance(d time.Duration) error {
	switch {
	case d < 0:
		return errors.New("the clock cannot move back")
	case d > maxAhead-f.moved():
		return errors.New("the clock would be more than ten years ahead: use a new fleet")
	case !f.hasQuorum():
		f.ahead.Add(int64(d))
		return nil
	}
	// A new home must take up the recorded leases before the step, or they would end only after it.
	if err := f.await(f.allGroups(func(home.Work) bool { return true })); err != nil {
		return err
	}
	f.ahead.Add(int64(d))
	if err := f.await(f.allGroups(func(w home.Work) bool { return !w.Behind && !w.Waiting })); err != nil {
		return err
	}
	return f.await(f.followClock)
}

// allGroups is the condition that every group has a home whose work is as wanted.
func (f *Fleet) allGroups(wanted func(home.Work) bool) condition {
	return func(ctx context.Context) error {
		return f.eachShard(ctx, func(s shard) error {
			groups, err := s.groups(ctx)
			if err != nil {
				return err
			}
			for _, g := range groups {
				if w, err := s.work(ctx, g); err != nil {
					return err
				} else if !wanted(w) {
					return fmt.Errorf("the home of group %q has not caught up with the clock", g.Name)
				}
			}
			return nil
		})
	}
}

func (f *Fleet) followClock(ctx context.Context) error {
	return f.eachShard(ctx, func(s shard) error {
		for _, p := range s {
			if p.MustLead() == nil {
				return p.FollowClock()
			}
		}
		return errors.New("no host leads")
	})
}
