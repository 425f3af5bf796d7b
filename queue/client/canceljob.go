package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// CancelOutcome is the result of CancelJob.
type CancelOutcome = tierqv1.CancelOutcome

// The outcomes of CancelJob.
const (
	// JobCancelled means that no group will run the job any more.
	JobCancelled = tierqv1.CancelOutcome_CANCEL_OUTCOME_CANCELLED
	// JobRunning means that a consumer has the job, which was left alone in that group and cancelled in the others.
	JobRunning = tierqv1.CancelOutcome_CANCEL_OUTCOME_RUNNING
	// JobFinished means that the job had ended already, perhaps by an earlier cancel.
	JobFinished = tierqv1.CancelOutcome_CANCEL_OUTCOME_FINISHED
)

// CancelOptions change what CancelJob does.
type CancelOptions struct {
	// Interrupt also finishes a job that a consumer has. Consume ends the handler's context when it next extends the
	// lease.
	Interrupt bool
	// DryRun changes nothing, and returns the outcome that the call would have.
	DryRun bool
}

// CancelJob removes the message with an id or an idempotency key from all groups, also if it is delayed, retrying or
// dead, or has moved. It needs the role admin, or both produce and consume. The error is UnknownMessage if the queue
// has never had the message. After any error the call may be repeated.
func (c *Client) CancelJob(ctx context.Context, id string, o CancelOptions) (CancelOutcome, error) {
	if e := checkJobID(id); e != nil {
		return 0, e
	}
	stub := func(a *apis) method[tierqv1.CancelJobRequest, tierqv1.CancelJobResponse] { return a.job().CancelJob }
	h := write(true)
	h.mutates = !o.DryRun
	res, err := call(ctx, c, h, stub, &tierqv1.CancelJobRequest{Id: id, Interrupt: o.Interrupt, DryRun: o.DryRun})
	return res.GetOutcome(), orOlderHost(err, "cancelling of jobs")
}
