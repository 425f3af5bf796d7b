package view

import (
	"encoding/json"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// jsonJob is a job as `tierq job --json` prints it. The lists are never null, so a script can always loop over them.
type jsonJob struct {
	ID             string `json:"id"`
	Queue          string `json:"queue"`
	Partition      uint32 `json:"partition"`
	Address        uint64 `json:"address"`
	State          string `json:"state"`
	IdempotencyKey string `json:"idempotency_key,omitempty"`
	// Message has the fields of `tierq browse --json`. It is left out if the message is no longer stored.
	Message        json.RawMessage `json:"message,omitempty"`
	Groups         []jsonJobGroup  `json:"groups"`
	History        []jsonAttempt   `json:"history"`
	HistoryOmitted uint32          `json:"history_omitted"`
	MovedTo        []string        `json:"moved_to"`
	MovesForgotten bool            `json:"moves_forgotten"`
}

type jsonJobGroup struct {
	Group          string    `json:"group"`
	State          string    `json:"state"`
	Attempts       uint32    `json:"attempts"`
	Reason         string    `json:"reason,omitempty"`
	NotBefore      time.Time `json:"not_before,omitzero"`
	Consumer       string    `json:"consumer,omitempty"`
	MovedTo        string    `json:"moved_to,omitempty"`
	Suspect        bool      `json:"suspect,omitempty"`
	UnhandledSince time.Time `json:"unhandled_since,omitzero"`
}

type jsonAttempt struct {
	Attempt    uint32    `json:"attempt"`
	Outcome    string    `json:"outcome"`
	Started    time.Time `json:"started,omitzero"`
	DurationMs uint64    `json:"duration_ms"`
	Queue      string    `json:"queue"`
	Group      string    `json:"group"`
	Consumer   string    `json:"consumer"`
	Reason     string    `json:"reason"`
	Detail     string    `json:"detail"`
}

func printJobJSON(a *cli.App, res *tierqv1.GetJobResponse) error {
	var jobs []jsonJob
	for _, job := range append([]*tierqv1.Job{res.GetJob()}, res.Current...) {
		j, err := newJSONJob(a, job)
		if err != nil {
			return err
		}
		jobs = append(jobs, j)
	}
	return json.NewEncoder(cli.JSONWriter(a.Out)).Encode(struct {
		jsonJob
		Current []jsonJob `json:"current"`
	}{jobs[0], jobs[1:]})
}

func newJSONJob(a *cli.App, job *tierqv1.Job) (j jsonJob, err error) {
	j = jsonJob{
		ID: job.GetId(), Queue: job.GetQueue(), Partition: job.GetPartition(), Address: job.GetAddress(),
		State: stateWord(job.GetState()), IdempotencyKey: job.GetIdempotencyKey(),
		Groups: []jsonJobGroup{}, History: []jsonAttempt{}, HistoryOmitted: job.GetHistoryOmitted(),
		MovedTo: append([]string{}, job.GetMovedTo()...), MovesForgotten: job.GetMovesForgotten(),
	}
	for _, g := range job.GetGroups() {
		j.Groups = append(j.Groups, jsonJobGroup{
			Group: g.Group, State: stateWord(g.State), Attempts: g.Attempts, Reason: g.Reason,
			NotBefore: cli.Timestamp(g.NotBeforeUnixMs), Consumer: g.Consumer, MovedTo: g.MovedTo, Suspect: g.Suspect,
			UnhandledSince: cli.Timestamp(g.UnhandledSinceUnixMs),
		})
	}
	for _, h := range job.GetHistory() {
		j.History = append(j.History, jsonAttempt{
			Attempt: h.Attempt, Outcome: outcomeWord(h.Outcome), Started: cli.Timestamp(h.StartedUnixMs),
			DurationMs: h.DurationMs, Queue: h.Queue, Group: h.Group, Consumer: h.Consumer, Reason: h.Reason,
			Detail: h.Detail,
		})
	}
	if m := job.GetMessage(); m != nil {
		j.Message, err = MessageTable(a, job.Queue, []*tierqv1.BrowsedMessage{m}).JSONObject(0)
	}
	return j, err
}
