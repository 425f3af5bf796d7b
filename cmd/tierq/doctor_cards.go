package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The values of the doctor's --view.
const (
	viewCauses = "causes"
	viewRows   = "rows"
)

// shownExamples is how many findings a cause lists. An effect lists only its first.
const shownExamples = 3

// doctorView checks the value of --view, and returns the view to print.
func (a *app) doctorView(given string) (string, error) {
	switch {
	case given != "" && given != viewCauses && given != viewRows:
		return "", usagef("--view %.40q: write %s or %s", given, viewCauses, viewRows)
	case given == viewCauses && a.json:
		return "", usagef("--view %s has no JSON form: leave out --view or --json", viewCauses)
	case a.outIsTerminal && !a.json:
		return cmp.Or(given, viewCauses), nil
	}
	return cmp.Or(given, viewRows), nil
}

// runbookLink returns the address of an entry, such as RB-15, in the console of the host that the command asks first.
func (a *app) runbookLink(entry string) string {
	addrs := append(slices.Clone(a.ordered), splitList(a.addr)...)
	base := append(addrs, defaultAddr)[0]
	if !strings.Contains(base, "://") {
		if a.connection().UsesTLS() {
			base = "https://" + base
		} else {
			base = "http://" + base
		}
	}
	return strings.TrimSuffix(base, "/") + "/console/runbook.html#" + strings.ToLower(entry)
}

// report returns a function that prints the examination as it is now.
func (a *app) report(d *examination, view string) func() error {
	if view == viewRows {
		t := d.table(a.runbookLink)
		return func() error { return a.print(t) }
	}
	var text strings.Builder
	for _, card := range d.Cards() {
		a.writeCard(&text, card)
	}
	d.writeTotals(&text)
	return func() error {
		_, err := io.WriteString(a.out, text.String())
		return err
	}
}

func (a *app) writeCard(w io.Writer, card *tierqv1.Card) {
	const indent = "        "
	line := func(start, text string) { fmt.Fprintln(w, start+strings.Map(printable, text)) }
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
		line(indent, entry+": "+a.runbookLink(entry))
	}
	if len(card.Effects) > 0 {
		line(indent, "Related findings:")
	}
	for _, g := range card.Effects {
		line(indent, fmt.Sprintf("  %s  %s [%s]", g.Result, g.Title, g.Check))
		if list(indent+indent, g, 1); g.Result == resultFail && len(g.Runbook) > 0 {
			line(indent+indent, g.Runbook[0]+": "+a.runbookLink(g.Runbook[0]))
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
