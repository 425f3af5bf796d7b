package api

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// DeleteMessageFunc deletes one message of a shard for all groups, at whichever host can. deleted is false if the
// message was not stored.
type DeleteMessageFunc func(ctx context.Context, shard uint64, a queue.Address) (deleted bool, _ error)

// A job that no group lets go, such as a dead letter on its way to another queue, is read again after cancelPause, at
// most cancelTries times.
const (
	cancelPause = 50 * time.Millisecond
	cancelTries = 40
)

// CancelJob removes a job from each group at the group's home, because only the home knows whether a consumer has the
// job. It then deletes the message, which a new group, a reset or a redrive would otherwise find.
func (s jobService) CancelJob(ctx context.Context,
	req *connect.Request[tierqv1.CancelJobRequest]) (*connect.Response[tierqv1.CancelJobResponse], error) {
	id, err := tierqv1.ParseJobID(req.Msg.GetId())
	if err != nil {
		return nil, code.New(code.InvalidArgument, "id: %v", err)
	}
	if s.messages == nil || s.deleteMessage == nil {
		return nil, code.New(code.InvalidArgument, "this server cannot cancel jobs")
	}
	c := cancellation{jobService: s, interrupt: req.Msg.GetInterrupt(), dryRun: req.Msg.GetDryRun()}
	if id.PublishedUnixMs != 0 {
		c.key = id.String()
	}
	if err = c.everywhere(ctx, id); c.cancelled && !c.dryRun {
		err = afterChange(err)
	}
	return route.Answer(&tierqv1.CancelJobResponse{Outcome: c.outcome()}, err)
}

// cancellation is one call of CancelJob.
type cancellation struct {
	jobService
	interrupt, dryRun bool
	// key is the idempotency key that the caller has given, or "".
	key string
	// cancelled and running say that this has been the result in some group.
	cancelled, running bool
}

func (c *cancellation) outcome() tierqv1.CancelOutcome {
	switch {
	case c.running:
		return tierqv1.CancelOutcome_CANCEL_OUTCOME_RUNNING
	case c.cancelled:
		return tierqv1.CancelOutcome_CANCEL_OUTCOME_CANCELLED
	}
	return tierqv1.CancelOutcome_CANCEL_OUTCOME_FINISHED
}

// everywhere cancels the job at id, and at all places that it has moved to.
func (c *cancellation) everywhere(ctx context.Context, id tierqv1.JobID) error {
	left, err := c.at(ctx, id)
	for err == nil && len(left) > 0 {
		if id, err = tierqv1.ParseJobID(left[0]); err != nil {
			break
		}
		if !RightsOf(ctx).Grants.allowAll(cancelRoles, id.Queue) {
			return code.New(code.NotPermitted, "id: the job has moved to another queue, on which the token lacks the "+
				"roles produce and consume: ask an operator for those grants")
		}
		var further []string
		further, err = c.at(ctx, id)
		if left = append(left[1:], further...); hasCode(err, code.UnknownQueue, code.UnknownMessage) {
			err = nil // The job was deleted with its queue.
		}
	}
	return err
}

// at cancels the job at one address, and returns the places that it has moved to. The job can fail, die or move
// meanwhile, so at reads it again until each group has finished it or has it with a consumer.
func (c *cancellation) at(ctx context.Context, id tierqv1.JobID) (movedTo []string, _ error) {
	// The shards are read before the job, so that the deletion cannot reach a new queue of the same name.
	partitions, err := c.backend.GroupPartitions(ctx, id.Queue)
	if err != nil {
		return nil, err
	}
	leased, removed := map[string]bool{}, false
	for try := 0; ; try++ {
		job, err := c.readOwn(ctx, id)
		if err != nil {
			return nil, err
		}
		open := slices.DeleteFunc(job.Groups, func(g *tierqv1.JobInGroup) bool {
			return g.State >= tierqv1.JobState_JOB_STATE_FINISHED || leased[g.Group]
		})
		if len(open) == 0 || c.dryRun && try > 0 {
			inNoGroup := job.State == tierqv1.JobState_JOB_STATE_READY
			if len(leased) == 0 && job.Message != nil && (removed || inNoGroup) {
				err = c.delete(ctx, partitions.Shards, id)
			}
			return job.MovedTo, err
		}
		if try == cancelTries || try > 0 && ctxtime.Sleep(ctx, cancelPause) != nil {
			return nil, keptBy(open[0])
		}
		for _, g := range open {
			done, err := route.Call(ctx, messageService(c.jobService).ActOnMessages, &tierqv1.ActOnMessagesRequest{
				Queue: id.Queue, Partition: &id.Partition, Group: g.Group, Act: tierqv1.Act_ACT_REMOVE,
				Addresses: []uint64{id.Address}, TakeHeld: c.interrupt, DryRun: c.dryRun,
			})
			switch {
			case err != nil && !hasCode(err, code.UnknownGroup):
				return nil, err
			case done.GetHeld() > 0:
				leased[g.Group], c.running = true, true
			case done.GetChanged() > 0:
				removed, c.cancelled = true, true
			}
		}
	}
}

// keptBy explains why a group has not let a job go.
func keptBy(g *tierqv1.JobInGroup) error {
	if g.State == tierqv1.JobState_JOB_STATE_DEAD {
		return code.New(code.DeadExporting, "the job is on its way from group %q to a dead-letter queue, which may be "+
			"full or down: repeat the call when that queue has taken the job", g.Group)
	}
	return code.New(code.Unavailable, "group %q could not remove the job in time: repeat the call", g.Group)
}

// readOwn reads one address. It refuses a message with another idempotency key than the caller's, which a queue can
// have at the same address after it was deleted and created again.
func (c *cancellation) readOwn(ctx context.Context, id tierqv1.JobID) (*tierqv1.Job, error) {
	job, err := c.read(ctx, id.String(), new(uint32))
	if err == nil && c.key != "" && job.Message != nil && job.IdempotencyKey != c.key {
		return nil, code.New(code.UnknownMessage, "id: the job at this address has another idempotency key: check "+
			"the key, and whether the queue was deleted or restored since")
	}
	return job, err
}

func (c *cancellation) delete(ctx context.Context, shards []uint64, id tierqv1.JobID) error {
	if c.dryRun {
		c.cancelled = true
		return nil
	}
	if int(id.Partition) >= len(shards) {
		return code.New(code.Unavailable, "this host does not know partition %d yet: repeat the call", id.Partition)
	}
	deleted, err := c.deleteMessage(ctx, shards[id.Partition], queue.Address(id.Address))
	c.cancelled = c.cancelled || deleted
	return err
}

// hasCode is code.Is for an error that may come from another host.
func hasCode(err error, codes ...code.Code) bool {
	return err != nil && code.Is(apierror.Of(err), codes...)
}
