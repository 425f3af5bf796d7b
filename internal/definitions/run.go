package definitions

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/tierq/tierq/internal/parallel"
	"github.com/tierq/tierq/queue/code"
)

// The stages of a Change. A change waits for all changes of earlier stages.
const (
	stageTenants = iota
	stageQueues
	stageGrowth // one queue at a time
	// stageGroups is for queues without a dead-letter queue. Each further hop of dead letters adds one.
	stageGroups
	stageTighten = math.MaxInt - 1
	stagePrune   = math.MaxInt // of queues
)

// sideBySideTries is how often a change of a long plan is tried. Such changes wait for each other on a busy fleet, and
// the command's clients take one slow answer for the end of a host.
const sideBySideTries = 6

// try makes a change. A repeat is safe, because it finds the change made or is fenced.
func (c Change) try(ctx context.Context, tries int) error {
	for ; ; tries-- {
		err := c.do(ctx)
		if tries == 1 || ctx.Err() != nil || !code.Is(err, code.QuorumLost, code.DeadlineExceeded, code.Backpressure) {
			return err
		}
	}
}

func (c Change) failure(err error) error {
	subject := c.Action + " " + c.Subject()
	if c.othersWait {
		subject += " (the queue's new groups stay paused until an apply succeeds)"
	}
	return about(subject, err)
}

// run makes the changes, and calls done after each, one call at a time. A long plan runs side by side.
func (p Plan) run(ctx context.Context, done func(Change)) error {
	var mu sync.Mutex
	tries := sideBySideTries
	inOrder := func(changes []Change) error {
		for _, c := range changes {
			if err := c.try(ctx, tries); err != nil {
				return c.failure(err)
			}
			if c.Interim {
				continue
			}
			mu.Lock()
			done(c)
			mu.Unlock()
		}
		return nil
	}
	if parallel.Workers(p.Len()) == 1 {
		tries = 1
		return inOrder(p.Changes)
	}
	byStage := lanes(p.Changes)
	for _, stage := range slices.Sorted(maps.Keys(byStage)) {
		steps := byStage[stage]
		var err error
		if stage == stageGrowth {
			err = inOrder(slices.Concat(steps...))
		} else {
			err = parallel.Do(len(steps), func(i int) error { return inOrder(steps[i]) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lanes cuts changes into lanes, by stage. A lane has the changes of one tenant or queue, which keep their order.
func lanes(changes []Change) map[int][][]Change {
	byStage := map[int][][]Change{}
	for len(changes) > 0 {
		first, n := changes[0], 1
		for n < len(changes) && changes[n].stage == first.stage && changes[n].Tenant == first.Tenant &&
			changes[n].Queue == first.Queue {
			n++
		}
		byStage[first.stage], changes = append(byStage[first.stage], changes[:n]), changes[n:]
	}
	return byStage
}
