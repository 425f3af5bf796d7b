package backup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// countTimeout bounds the counting of a live queue. An operator often replaces a queue because it does not answer.
const countTimeout = 10 * time.Second

// quarantined is the value of Partition.QuorumState if no intact replica runs.
const quarantined = 4

// nameState says who has the name that a restore wants.
type nameState uint8

const (
	nameFree     nameState = iota
	nameRestored           // by this restore
	nameTaken
)

// stateOf changes nothing. The host tells its own restore from another queue only in BeginRestore, and creates nothing
// for a request to replace a queue id that cannot exist.
func (j *job) stateOf(ctx context.Context, r *tierqv1.Restore) (nameState, uint64, error) {
	q, err := j.to.LocateQueue(ctx, r.Name)
	if err == nil {
		req := j.beginRequest(r)
		req.ReplaceQueueId = math.MaxUint64
		_, err = j.to.BeginRestore(ctx, req)
	}
	switch {
	case err == nil:
		return nameRestored, q.GetId(), nil
	case code.Is(err, code.QueueExistsMismatch):
		return nameTaken, q.GetId(), nil
	case code.Is(err, code.UnknownQueue, code.MutationFenced):
		return nameFree, 0, nil
	}
	return 0, 0, err
}

// plan decides the outcome of each job, and changes nothing.
func plan(ctx context.Context, to Target, jobs []*job) error {
	return eachJob(jobs, func(j *job) error {
		j.to = to
		return j.plan(ctx)
	})
}

func (j *job) plan(ctx context.Context) error {
	state, id, err := j.stateOf(ctx, j.id)
	j.out.QueueID = id
	switch {
	case err != nil:
		return err
	case state == nameRestored:
		j.out.Outcome, j.out.Before = Unchanged, true
	case j.o.Replace != 0:
		j.out.Outcome = Replaced
		j.countLoss(ctx)
	case state == nameFree:
		j.out.Outcome = Created
	default:
		return j.planAdding(ctx)
	}
	return nil
}

// countLoss records what a replacement would delete now. A failed count does not stop the replacement.
func (j *job) countLoss(ctx context.Context) {
	j.out.Deleted, j.out.Warning = &tierqv1.Loss{Incomplete: "the client cannot count them"}, ""
	if to, ok := j.to.(liveTarget); ok {
		ctx, cancel := context.WithTimeout(ctx, countTimeout)
		defer cancel()
		var err error
		if j.out.Deleted, err = contentOf(ctx, to, j.id.Name); err != nil {
			j.out.Deleted = &tierqv1.Loss{Incomplete: "the count has failed: " + err.Error()}
		}
	}
	if !j.out.Deleted.IsEmpty() {
		j.warn("--replace deletes %s of the live queue %s; --add keeps them", j.out.Deleted.Phrase(), j.label)
	}
}

// contentOf counts what the deletion of a queue would take away.
func contentOf(ctx context.Context, to liveTarget, name string) (*tierqv1.Loss, error) {
	p, err := to.Preview(ctx, &tierqv1.PreviewRequest{
		Queue: name, Change: &tierqv1.PreviewRequest_DeleteQueue{DeleteQueue: true},
	})
	return p.GetLoss(), err
}

// isUnused reports whether every partition says that it has never stored a message.
func isUnused(q *tierqv1.Queue) bool {
	return q.LastAddress == 0 && !slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool {
		return p.Stale || p.QuorumState == quarantined
	})
}

// planAdding plans a job whose name belongs to another queue.
func (j *job) planAdding(ctx context.Context) error {
	j.out.Outcome, j.out.Warning = LeftOut, "the queue exists and is in use; --add keeps both sets of messages"
	to, ok := j.to.(liveTarget)
	if !ok {
		return nil
	}
	describing, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	live, err := to.DescribeQueue(describing, j.id.Name)
	if err != nil {
		j.fail(fmt.Errorf("the queue exists, and cannot be read: %w", err))
		return ctx.Err()
	}
	j.out.Partitions = len(live.Partitions)
	a := newAddition(j, to, live)
	begun, err := a.begun(ctx)
	switch {
	case err != nil:
		return err
	case isRecorded(live, a.record):
		j.out.Outcome, j.out.Before, j.out.Warning = Unchanged, true, ""
		if !a.imported {
			return nil
		}
	case isUnused(live):
		j.out.Outcome, j.out.Warning = Filled, ""
	case j.o.Add || begun:
		j.out.Outcome, j.out.Warning = Added, ""
		j.warnOfAdding(ctx, live)
	default:
		return nil
	}
	j.addition = a
	return nil
}

// warnOfAdding records the harm that adding messages to a queue in use can do.
func (j *job) warnOfAdding(ctx context.Context, live *tierqv1.Queue) {
	o := live.Options
	if o.GetOverflow() == tierqv1.Overflow_OVERFLOW_DROP_OLDEST || o.GetMode() == tierqv1.QueueMode_QUEUE_MODE_LOG {
		j.warn("%s drops its oldest messages if it reaches a limit, and the saved messages count too", j.label)
	}
	if o.GetOrdering() == tierqv1.Ordering_ORDERING_KEY {
		j.warn("%s has key order, and a key's saved messages come after the newer ones that it has already", j.label)
	}
	if source, ok := j.to.(Source); ok && live.Id == j.q.ID {
		if q, err := source.SnapshotQueue(ctx, j.id.Name); err == nil && q.FleetId == j.fleet {
			j.warn("%s is the very queue that was saved, so it gets a second copy of each saved message", j.label)
		}
	}
}

// confirm passes the warnings of the planned jobs to o.Confirm, or else to note.
func confirm(jobs []*job, o RestoreOptions, note func(format string, args ...any)) error {
	var warnings []string
	for _, j := range jobs {
		if j.out.Warning != "" && j.out.Outcome != LeftOut && j.out.Outcome != Failed {
			warnings = append(warnings, j.out.Warning)
		}
	}
	if o.Confirm != nil && !o.DryRun {
		return o.Confirm(warnings)
	}
	for _, w := range warnings {
		note("warning: %s", w)
	}
	return nil
}
