package view

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// PrintJob writes a job to stdout, followed by the places to which it has moved. The text has no control characters,
// also in a pipe, because workers have written most of it.
func PrintJob(a *cli.App, res *tierqv1.GetJobResponse) error {
	if a.JSON {
		return printJobJSON(a, res)
	}
	var text strings.Builder
	writeJob(&text, res.GetJob())
	for _, job := range res.Current {
		fmt.Fprintln(&text)
		writeJob(&text, job)
	}
	if len(res.GetJob().GetMovedTo()) > 0 && len(res.Current) == 0 {
		fmt.Fprintln(&text, "\nThe job's new queue was deleted, or this token lacks the role consume there.")
	}
	_, err := io.WriteString(cli.PlainWriter(a.Out), text.String())
	return err
}

// enumWord returns a value of an enum as the command prints it, such as "in-flight".
func enumWord(value fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(value.String(), prefix)), "_", "-")
}

func stateWord(s tierqv1.JobState) string { return enumWord(s, "JOB_STATE_") }

func outcomeWord(o tierqv1.AttemptOutcome) string { return enumWord(o, "ATTEMPT_OUTCOME_") }

func writeJob(w *strings.Builder, job *tierqv1.Job) {
	writeJobFacts(w, job)
	if len(job.GetGroups()) > 0 && job.State != tierqv1.JobState_JOB_STATE_FINISHED {
		fmt.Fprintln(w)
		_ = jobGroupTable(job.Groups).WriteText(w) // A strings.Builder returns no error.
	}
	if n := job.GetHistoryOmitted(); n > 0 {
		fmt.Fprintf(w, "\nEntries that the history has dropped because of its limits: %d\n", n)
	}
	for _, attempt := range job.GetHistory() {
		writeAttempt(w, attempt)
	}
}

func writeJobFacts(w io.Writer, job *tierqv1.Job) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer tw.Flush()
	fact := func(name string, value any) {
		if value != "" {
			fmt.Fprintf(tw, "%s\t%s\n", name, cli.Cell(value))
		}
	}
	fact("JOB", job.GetId())
	fact("STATE", stateText(job))
	fact("MOVED_TO", strings.Join(job.GetMovedTo(), ", "))
	m := job.GetMessage()
	if m == nil {
		return
	}
	fact("DEAD_LETTER_OF", headerText(m, "tierq-dead-queue"))
	fact("KIND", headerText(m, "kind"))
	fact("KEY", string(m.Key))
	fact("PUBLISHED", cli.Timestamp(m.PublishedUnixMs))
	if m.VisibleUnixMs != 0 {
		fact("DUE", cli.Timestamp(m.VisibleUnixMs))
	}
	fact("IDEMPOTENCY_KEY", job.IdempotencyKey)
	fact("TRACE_ID", traceID(m.Headers))
	body := strings.ToValidUTF8(string(m.Body[:min(len(m.Body), browseBodyBytes)]), "?")
	if len(m.Body) > browseBodyBytes {
		body += fmt.Sprintf("... (%d bytes)", len(m.Body))
	}
	fact("BODY", body)
}

// headerText returns the value of a message's first header with this name, or "".
func headerText(m *tierqv1.BrowsedMessage, name string) string {
	if at := slices.IndexFunc(m.Headers, func(h *tierqv1.Header) bool { return h.Name == name }); at >= 0 {
		return string(m.Headers[at].Value)
	}
	return ""
}

func stateText(job *tierqv1.Job) string {
	switch {
	case job.GetState() != tierqv1.JobState_JOB_STATE_FINISHED:
		return stateWord(job.GetState())
	case job.MovesForgotten:
		return "finished (acked, expired or removed), or moved so long ago that its new id is not known"
	}
	return "finished (acked, expired or removed)"
}

// jobGroupTable has a row for each group. The last columns appear only if a group has a value for them.
func jobGroupTable(groups []*tierqv1.JobInGroup) *cli.Table {
	t := cli.NewTable("GROUP", "STATE", "ATTEMPTS", "NOT_BEFORE", "CONSUMER")
	for _, g := range groups {
		t.AddRow(g.Group, stateWord(g.State), g.Attempts, cli.Timestamp(g.NotBeforeUnixMs), g.Consumer)
	}
	cli.AddColumnIfUsed(t, "MOVED_TO", groups, (*tierqv1.JobInGroup).GetMovedTo)
	cli.AddColumnIfUsed(t, "SUSPECT", groups, (*tierqv1.JobInGroup).GetSuspect)
	cli.AddColumnIfUsed(t, "UNHANDLED_SINCE", groups, func(g *tierqv1.JobInGroup) any {
		if g.UnhandledSinceUnixMs == 0 {
			return nil
		}
		return cli.Timestamp(g.UnhandledSinceUnixMs)
	})
	cli.AddColumnIfUsed(t, "REASON", groups, (*tierqv1.JobInGroup).GetReason)
	return t
}

var outcomeTexts = map[tierqv1.AttemptOutcome]string{
	tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_REJECTED:  "was rejected",
	tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_EXPIRED:   "ran out of its lease",
	tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_LOST:      "was lost with its worker (not counted)",
	tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_UNHANDLED: "found no handler (not counted)",
}

// writeAttempt indents the worker's text, so that none of its lines can pass for a line of the command.
func writeAttempt(w io.Writer, a *tierqv1.Attempt) {
	fmt.Fprintf(w, "\nAttempt %d %s: started %s, took %s, group %s/%s", a.Attempt,
		cmp.Or(outcomeTexts[a.Outcome], outcomeWord(a.Outcome)), cli.Cell(cli.Timestamp(a.StartedUnixMs)),
		cli.FormatMillis(a.DurationMs), cli.Cell(a.Queue), cli.Cell(a.Group))
	if a.Consumer != "" {
		fmt.Fprintf(w, ", consumer %s", cli.Cell(a.Consumer))
	}
	fmt.Fprintln(w)
	text := a.Detail
	if !strings.HasPrefix(text, a.Reason) {
		text = a.Reason + "\n" + text
	}
	for line := range strings.Lines(strings.TrimRight(text, "\r\n")) {
		fmt.Fprintln(w, strings.TrimRight("    "+line, " \r\n"))
	}
}
