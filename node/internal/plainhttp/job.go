package plainhttp

import (
	"context"
	"net/http"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// jobsPath is followed by a job's id or idempotency key.
const jobsPath = prefix + "jobs/"

// jobRoutes has the route of each method.
var jobRoutes = map[string]*route{
	http.MethodGet:    {tierqv1connect.JobServiceGetJobProcedure, nil, noBody, getJob},
	http.MethodDelete: {tierqv1connect.JobServiceCancelJobProcedure, []string{"interrupt"}, noBody, cancelJob},
}

type cancelled struct {
	Outcome string `json:"outcome"`
}

type job struct {
	ID             string       `json:"id"`
	State          string       `json:"state"`
	IdempotencyKey string       `json:"idempotency_key,omitempty"`
	Body           *string      `json:"body,omitempty"`
	BodyBase64     []byte       `json:"body_base64,omitempty"`
	Groups         []jobInGroup `json:"groups,omitempty"`
	History        []attempt    `json:"history,omitempty"`
	HistoryOmitted uint32       `json:"history_omitted,omitempty"`
	MovedTo        []string     `json:"moved_to,omitempty"`
	MovesForgotten bool         `json:"moves_forgotten,omitempty"`
}

// foundJob is a job with the places that it has moved to.
type foundJob struct {
	job
	Current []job `json:"current,omitempty"`
}

type jobInGroup struct {
	Group          string `json:"group"`
	State          string `json:"state"`
	Attempts       uint32 `json:"attempts,omitempty"`
	Reason         string `json:"reason,omitempty"`
	NotBefore      string `json:"not_before,omitempty"`
	Consumer       string `json:"consumer,omitempty"`
	MovedTo        string `json:"moved_to,omitempty"`
	Suspect        bool   `json:"suspect,omitempty"`
	UnhandledSince string `json:"unhandled_since,omitempty"`
}

type attempt struct {
	Attempt    uint32 `json:"attempt"`
	Outcome    string `json:"outcome"`
	Queue      string `json:"queue"`
	Group      string `json:"group"`
	Started    string `json:"started"`
	DurationMs uint32 `json:"duration_ms"`
	Consumer   string `json:"consumer,omitempty"`
	Reason     string `json:"reason,omitempty"`
	Detail     string `json:"detail,omitempty"`
}

func getJob(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	c.query.checkText("id", c.jobID)
	resp, failed := invoke(ctx, c, c.Jobs.GetJob, &tierqv1.GetJobRequest{Id: c.jobID})
	if failed != nil {
		return failed
	}
	answer := foundJob{job: jobOf(resp.GetJob())}
	for _, current := range resp.GetCurrent() {
		answer.Current = append(answer.Current, jobOf(current))
	}
	writeJSON(w, http.StatusOK, answer)
	return nil
}

// cancelJob answers with 200 also for a running job, because the call has done all that it was asked.
func cancelJob(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	c.query.checkText("id", c.jobID)
	request := &tierqv1.CancelJobRequest{Id: c.jobID, Interrupt: c.query.flag("interrupt")}
	resp, failed := invoke(ctx, c, c.Jobs.CancelJob, request)
	if failed == nil {
		writeJSON(w, http.StatusOK, cancelled{resp.GetOutcome().Word()})
	}
	return failed
}

func jobOf(j *tierqv1.Job) job {
	out := job{
		ID: j.GetId(), State: stateText(j.GetState()), IdempotencyKey: j.GetIdempotencyKey(),
		HistoryOmitted: j.GetHistoryOmitted(), MovedTo: j.GetMovedTo(), MovesForgotten: j.GetMovesForgotten(),
	}
	if m := j.GetMessage(); m != nil {
		out.Body, out.BodyBase64 = textOrBytes(m.GetBody())
	}
	for _, g := range j.GetGroups() {
		out.Groups = append(out.Groups, jobInGroup{
			Group: g.GetGroup(), State: stateText(g.GetState()), Attempts: g.GetAttempts(), Reason: g.GetReason(),
			NotBefore: optionalTime(g.GetNotBeforeUnixMs()), Consumer: g.GetConsumer(), MovedTo: g.GetMovedTo(),
			Suspect: g.GetSuspect(), UnhandledSince: optionalTime(g.GetUnhandledSinceUnixMs()),
		})
	}
	for _, a := range j.GetHistory() {
		out.History = append(out.History, attempt{
			Outcome: strings.ToLower(strings.TrimPrefix(a.GetOutcome().String(), "ATTEMPT_OUTCOME_")),
			Attempt: a.GetAttempt(), Queue: a.GetQueue(), Group: a.GetGroup(), Consumer: a.GetConsumer(),
			Started: timeText(a.GetStartedUnixMs()), DurationMs: uint32(a.GetDurationMs()),
			Reason: a.GetReason(), Detail: a.GetDetail(),
		})
	}
	return out
}

func stateText(s tierqv1.JobState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "JOB_STATE_"))
}

// optionalTime is timeText, but empty for 0.
func optionalTime(unixMs uint64) string {
	if unixMs == 0 {
		return ""
	}
	return timeText(unixMs)
}
