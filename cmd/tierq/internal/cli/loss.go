package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// DryRunFlag defines --dry-run for a command that can delete messages.
func DryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "count the messages that would be lost, and change nothing")
}

// AddPreview adds the fields "loss" and "warnings" to the JSON of the last row, as far as p has them. p may be nil.
func (t *Table) AddPreview(p *tierqv1.PreviewResponse) *Table {
	if p.GetLoss() != nil {
		t.AddJSONField("loss", p.Loss.Report())
	}
	if len(p.GetWarnings()) > 0 {
		t.AddJSONField("warnings", p.Warnings)
	}
	return t
}

// PrintDeleted prints the result of a command whose purpose is to delete. The count goes to stderr, in the format's
// only verb, so that the columns stay as scripts know them.
func (a *App) PrintDeleted(t *Table, loss *tierqv1.Loss, format string) error {
	if !loss.IsEmpty() {
		a.Note(fmt.Sprintf(format, loss.Phrase()))
	}
	return a.PrintOne(t.AddPreview(&tierqv1.PreviewResponse{Loss: loss}))
}

func (a *App) preview(ctx context.Context, req *tierqv1.PreviewRequest,
	limit time.Duration) (p *tierqv1.PreviewResponse, err error) {
	err = a.WithClientFor(ctx, limit, func(ctx context.Context, c *client.Client) (err error) {
		p, err = c.Preview(ctx, req)
		return err
	})
	return p, err
}

// DryRun prints what a change would do.
func (a *App) DryRun(ctx context.Context, req *tierqv1.PreviewRequest) error {
	p, err := a.preview(ctx, req, 10*time.Second)
	if err != nil {
		return err
	}
	for _, text := range p.Warnings {
		a.Note("warning: " + text)
	}
	l := p.GetLoss()
	if l.GetIncomplete() != "" {
		a.Note("warning: the counts may be too low, because " + l.Incomplete)
	}
	t := NewTable("QUEUE", "RESULT", "UNFINISHED", "DEAD", "UNMATCHED", "FINISHED")
	t.AddRow(req.Queue, "dry-run", l.GetUnfinished(), l.GetDead(), l.GetUnmatched(), l.GetFinished())
	return a.PrintOne(t.AddPreview(p))
}

// AskBefore previews a change, and asks as Ask does if the change loses messages or has warnings. The format words the
// loss, which is its only verb.
//
// The preview is nil if the fleet refuses it. The caller then makes the change, which has the better refusal. If the
// host is too old for a preview, the warning ifUnknown takes its place, unless that is empty.
func (k *Consent) AskBefore(ctx context.Context, a *App, req *tierqv1.PreviewRequest,
	format, ifUnknown string) (*tierqv1.PreviewResponse, error) {
	p, err := a.preview(ctx, req, 5*time.Second)
	warnings := p.GetWarnings()
	switch e := code.Of(err); {
	case err == nil && !p.Loss.IsEmpty():
		warnings = append([]string{fmt.Sprintf(format, p.Loss.Phrase())}, warnings...)
	case err == nil:
	case e != nil && e.Code == code.Malformed && ifUnknown != "":
		warnings = []string{"a host of an older version cannot preview this change: " + ifUnknown}
	case e == nil || e.Code != code.Malformed && IsUnreachable(e):
		return nil, OnCancel(err, "nothing was changed")
	}
	return p, k.Ask(ctx, a, warnings...)
}

// Warn is AskBefore without the question, for a dry run that has more to show.
func (a *App) Warn(ctx context.Context, req *tierqv1.PreviewRequest, format string) (*tierqv1.PreviewResponse, error) {
	return (&Consent{yes: true}).AskBefore(ctx, a, req, format, "")
}
