package doctor

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// These are the values of --view: findings grouped by their cause, or one row for each finding.
const (
	viewCauses = "causes"
	viewRows   = "rows"
)

// shownExamples is the maximum number of findings that are printed for one cause. Each related group of findings below
// the cause prints only its first finding.
const shownExamples = 3

// chooseView validates --view, and returns the view to print. The default is viewCauses on a terminal, and viewRows
// otherwise.
func chooseView(a *cli.App, given string) (string, error) {
	switch {
	case given != "" && given != viewCauses && given != viewRows:
		return "", cli.Usagef("--view %.40q: write %s or %s", given, viewCauses, viewRows)
	case given == viewCauses && a.JSON:
		return "", cli.Usagef("--view %s has no JSON form: leave out --view or --json", viewCauses)
	case a.OutIsTerminal && !a.JSON:
		return cmp.Or(given, viewCauses), nil
	}
	return cmp.Or(given, viewRows), nil
}

// report renders the findings that d has so far, and returns a function that prints them. Findings that are added later
// do not change that output.
func report(a *cli.App, d *examination, view string) func() error {
	if view == viewRows {
		t := d.table(a.RunbookLink)
		return func() error { return a.Print(t) }
	}
	var text strings.Builder
	for _, card := range d.Cards() {
		writeCard(a, &text, card)
	}
	d.writeTotals(&text)
	return func() error {
		_, err := io.WriteString(a.Out, text.String())
		return err
	}
}

func writeCard(a *cli.App, w io.Writer, card *tierqv1.Card) {
	const indent = "        "
	line := func(start, text string) { fmt.Fprintln(w, start+strings.Map(cli.Printable, text)) }
	list := func(indent string, g *tierqv1.FindingGroup, most int) {
		shown := g.Examples[:min(len(g.Examples), most)]
		for i, f := range shown {
			text := strings.TrimPrefix(f.Subject+": "+f.Detail, ": ")
			if more := int(g.Count) - len(shown); more > 0 && i == len(shown)-1 {
				text += fmt.Sprintf(" (and %d more)", more)
			}
			line(indent, text)
		}
	}
	g := card.Cause
	line(fmt.Sprintf("%-*s", len(indent), strings.ToUpper(card.Level)), g.Title+" ["+g.Check+"]")
	list(indent, g, shownExamples)
	if g.Remedy != "" {
		line(indent, g.Remedy)
	}
	for _, entry := range g.Runbook {
		line(indent, entry+": "+a.RunbookLink(entry))
	}
	if len(card.Effects) > 0 {
		line(indent, "Related findings:")
	}
	for _, g := range card.Effects {
		line(indent, fmt.Sprintf("  %s  %s [%s]", g.Result, g.Title, g.Check))
		if list(indent+indent, g, 1); g.Result == resultFail && len(g.Runbook) > 0 {
			line(indent+indent, g.Runbook[0]+": "+a.RunbookLink(g.Runbook[0]))
		}
	}
	fmt.Fprintln(w)
}

func (d *examination) writeTotals(w io.Writer) {
	passed := 0
	for _, n := range d.Checks() {
		passed += n
	}
	failed := d.failed()
	fmt.Fprintf(w, "Checks: %d ok, %d warn, %d fail. The flag --view %s lists them.\n",
		passed, len(d.Findings())-failed, failed, viewRows)
}
