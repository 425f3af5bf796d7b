package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// JobFunc reads one address of a partition, on any replica. The error is UnknownMessage if it was never assigned.
type JobFunc func(ctx context.Context, queue string, partition uint32, a queue.Address) (queue.Job, error)

const (
	// maxJobGroups bounds the groups of a job whose homes are asked, and the moves from its address that are followed.
	maxJobGroups = 8
	// maxJobHops bounds the moves in a row that are followed.
	maxJobHops = 256
	// homePatience bounds how long a lookup waits for the homes. It then answers with the recorded leases.
	homePatience = 2 * time.Second
	// maxJobAttempts bounds the history of an answer, because each of a thousand groups can have its own.
	maxJobAttempts = 3 * queue.MaxHistoryAttempts
)

// jobService implements tierq.v1.JobService.
type jobService struct{ *Server }

// GetJob follows moves and asks the homes only at the host that took the call. Another host reads one address.
func (s jobService) GetJob(ctx context.Context,
	req *connect.Request[tierqv1.GetJobRequest]) (*connect.Response[tierqv1.GetJobResponse], error) {
	job, err := s.read(ctx, req.Msg.GetId(), req.Msg.MaxBodyBytes)
	out := &tierqv1.GetJobResponse{Job: job}
	if err != nil || s.router.Peer == nil {
		return route.Answer(out, err)
	}
	for _, to := range job.MovedTo[:min(len(job.MovedTo), maxJobGroups)] {
		if current := s.follow(ctx, to, req.Msg.MaxBodyBytes); current != nil {
			out.Current = append(out.Current, current)
		}
	}
	asking, cancel := context.WithTimeout(ctx, homePatience)
	defer cancel()
	for _, j := range append([]*tierqv1.Job{job}, out.Current...) {
		s.askHomes(asking, j)
		showMoves(j, RightsOf(ctx).Grants)
	}
	return connect.NewResponse(out), nil
}

// read reads one address, here or at a host that has its partition. An id with a time matches no later message, which
// would be that of a new queue with the same name.
func (s jobService) read(ctx context.Context, text string, maxBody *uint32) (*tierqv1.Job, error) {
	id, err := tierqv1.ParseJobID(text)
	if err != nil {
		return nil, code.New(code.InvalidArgument, "id: %v", err)
	}
	request := &tierqv1.GetJobRequest{Id: text, MaxBodyBytes: maxBody}
	resp, err := route.One(ctx, s.router, request, func() (*tierqv1.GetJobResponse, error) {
		job, err := s.job(ctx, id.Queue, id.Partition, queue.Address(id.Address))
		if err == nil && job.Message != nil && id.PublishedUnixMs != 0 && uint64(job.Message.Stamp) > id.PublishedUnixMs {
			err = code.New(code.UnknownMessage, "id: the job belongs to an earlier queue with the name %q, which was "+
				"deleted or restored: look in a backup", id.Queue)
		}
		return &tierqv1.GetJobResponse{Job: protoJob(id, &job, maxBody)}, err
	})
	if err != nil {
		return nil, err
	}
	return resp.Msg.GetJob(), nil
}

// follow returns the last place of a moved job that can be read, or nil.
func (s jobService) follow(ctx context.Context, to string, maxBody *uint32) (last *tierqv1.Job) {
	for range maxJobHops {
		if !RightsOf(ctx).Grants.Allow(RoleConsume, queueOfJob(to)) {
			break
		}
		job, err := s.read(ctx, to, maxBody)
		if err != nil { // The queue was deleted, or is unavailable. The answer still says where the job went.
			break
		}
		if last = job; job.State != tierqv1.JobState_JOB_STATE_MOVED {
			break
		}
		to = job.MovedTo[0]
	}
	return last
}

func queueOfJob(id string) string {
	name, _, _ := strings.Cut(id, "/")
	return name
}

// showMoves turns the targets of moves into plain ids, and hides those in queues outside the caller's grants.
func showMoves(job *tierqv1.Job, grants Grants) {
	show := func(to string) string {
		if id, _, _ := strings.Cut(to, "@"); id == "" || grants.Show(queueOfJob(id)) {
			return id
		}
		return HiddenQueue
	}
	for i, to := range job.MovedTo {
		job.MovedTo[i] = show(to)
	}
	for _, g := range job.Groups {
		g.MovedTo = show(g.MovedTo)
	}
	for _, a := range job.History {
		a.Queue = grants.Name(a.Queue)
	}
}

// askHomes corrects the states of a job by what only the homes know: young leases, and blocked keys.
func (s jobService) askHomes(ctx context.Context, job *tierqv1.Job) {
	asked := 0
	for _, g := range job.Groups {
		if g.State > tierqv1.JobState_JOB_STATE_RETRYING || asked == maxJobGroups || s.messages == nil {
			continue
		}
		asked++
		page, _ := route.Call(ctx, messageService(s).FindMessages, &tierqv1.FindMessagesRequest{
			Queue: job.Queue, Partition: &job.Partition, Group: g.Group, FromAddress: job.Address, Limit: 1,
			MaxBodyBytes: new(uint32),
		})
		for _, m := range page.GetMessages() {
			if m.GetMessage().GetAddress() == job.Address && m.State <= tierqv1.MessageState_MESSAGE_STATE_BLOCKED {
				g.State, g.Consumer = jobState(m.State), m.Consumer
			}
		}
	}
	job.State = sumUp(job)
}

// jobState needs the two enums to number their common states alike.
func jobState(s tierqv1.MessageState) tierqv1.JobState { return tierqv1.JobState(s) }

// statesByWeight is the order in which the states of groups decide the state of a job.
var statesByWeight = []tierqv1.JobState{
	tierqv1.JobState_JOB_STATE_DEAD, tierqv1.JobState_JOB_STATE_RETRYING, tierqv1.JobState_JOB_STATE_IN_FLIGHT,
	tierqv1.JobState_JOB_STATE_BLOCKED, tierqv1.JobState_JOB_STATE_READY, tierqv1.JobState_JOB_STATE_DELAYED,
}

func sumUp(job *tierqv1.Job) tierqv1.JobState {
	for _, state := range statesByWeight {
		if slices.ContainsFunc(job.Groups, func(g *tierqv1.JobInGroup) bool { return g.State == state }) {
			return state
		}
	}
	switch {
	case len(job.MovedTo) > 0:
		return tierqv1.JobState_JOB_STATE_MOVED
	case job.Message != nil && (len(job.Groups) == 0 || job.Message.Unmatched):
		return tierqv1.JobState_JOB_STATE_READY
	}
	return tierqv1.JobState_JOB_STATE_FINISHED
}

func protoJob(id tierqv1.JobID, job *queue.Job, maxBody *uint32) *tierqv1.Job {
	id.PublishedUnixMs = 0
	out := &tierqv1.Job{Id: id.String(), Queue: id.Queue, Partition: id.Partition, Address: id.Address}
	if m := job.Message; m != nil {
		out.Message = protoBrowsed(m, id.Queue, id.Partition, maxBody)
		out.IdempotencyKey = m.IdempotencyKey(id.Queue, id.Partition)
	}
	movedFrom := map[string]string{}
	for _, m := range job.Moves {
		to := queue.IDIn(id.Queue, m.To)
		out.MovedTo, movedFrom[m.Group] = append(out.MovedTo, to), to
	}
	for _, g := range job.Groups {
		one := &tierqv1.JobInGroup{
			Group: g.Name, State: jobState(protoState(g.State)), Attempts: g.Attempts, Reason: g.Reason,
			NotBeforeUnixMs: uint64(g.NotBefore), Consumer: g.Consumer, Suspect: g.Losses >= queue.SuspectLosses,
			UnhandledSinceUnixMs: uint64(g.UnhandledSince),
		}
		if to := cmp.Or(movedFrom[g.Name], movedFrom[""]); to != "" && g.State == queue.StateFinished {
			one.State, one.MovedTo = tierqv1.JobState_JOB_STATE_MOVED, to
		}
		out.Groups = append(out.Groups, one)
	}
	if out.State = sumUp(out); out.State == tierqv1.JobState_JOB_STATE_FINISHED {
		out.MovesForgotten = job.MovesForgotten
		return out // What the message has brought along is about to be deleted.
	}
	excess := max(len(job.History.Attempts)-maxJobAttempts, 0)
	out.HistoryOmitted = job.History.Omitted + uint32(excess)
	for _, a := range job.History.Attempts[excess:] {
		out.History = append(out.History, &tierqv1.Attempt{
			Attempt: a.Number, Outcome: tierqv1.AttemptOutcome(a.Outcome), StartedUnixMs: uint64(a.Started),
			DurationMs: a.DurationMs, Consumer: validText(a.Consumer), Reason: validText(a.Reason),
			Detail: validText(a.Detail), Queue: cmp.Or(a.Queue, id.Queue), Group: a.Group,
		})
	}
	return out
}

// validText mends a text that a program has given to an embedded home. One bad byte would fail the whole answer.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
