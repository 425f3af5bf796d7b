package doctor

import (
	"cmp"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The levels of a card, beside Fail and Warn.
const (
	// Urgent is a warning that publishes are refused, or soon will be.
	Urgent = "urgent"
	// Note is about something that an operator has chosen.
	Note = "note"
)

// levels begin with the worst.
var levels = []string{Fail, Urgent, Warn, Note}

func compareLevels(a, b string) int { return slices.Index(levels, a) - slices.Index(levels, b) }

// pile names the findings of one problem that have one cause.
type pile struct {
	cause
	problem problem
}

// entry is a group of findings on its way to a card.
type entry struct {
	cause cause
	level string
	// heads says that the findings are about the cause itself.
	heads bool
	group *tierqv1.FindingGroup
}

// Cards returns a card for each silent or sick host, bad link and full queue, with the findings that belong to it. Each
// other kind of finding gets a card of its own, and so do mute hosts and concerns. The worst cards come first.
func (e *Examination) Cards() (cards []*tierqv1.Card) {
	root := e.roots()
	entries := slices.Concat(e.knownEntries(root), e.ownEntries(), e.surveyed)
	slices.SortStableFunc(entries, func(a, b entry) int { return compareLevels(a.level, b.level) })
	byCause := map[cause]*tierqv1.Card{}
	for _, n := range entries {
		c := root(n.cause)
		if c == (cause{}) {
			cards = append(cards, &tierqv1.Card{Level: n.level, Cause: n.group})
			continue
		}
		if byCause[c] == nil {
			byCause[c] = &tierqv1.Card{Level: n.level}
			cards = append(cards, byCause[c])
		}
		if card := byCause[c]; n.heads && card.Cause == nil {
			card.Cause = n.group
		} else {
			card.Effects = append(card.Effects, n.group)
		}
	}
	for _, q := range slices.Concat(e.fullConcerns, e.concerns) {
		if card := byCause[cause{tenant: q.Tenant, queue: q.Name}]; card != nil {
			card.Queue = q
		} else {
			cards = append(cards, &tierqv1.Card{Level: ownConcerns[rankOf(q.Concerns[0])].level, Queue: q})
		}
	}
	slices.SortStableFunc(cards, func(a, b *tierqv1.Card) int { return compareLevels(a.Level, b.Level) })
	return cards
}

// knownEntries returns an entry for each problem and root, in the order of the problems.
func (e *Examination) knownEntries(root func(cause) cause) (entries []entry) {
	sums := map[pile]*tally{}
	for k, t := range e.piles {
		k.cause = root(k.cause)
		if sum := sums[k]; sum != nil {
			sum.findings, sum.subjects = sum.findings+t.findings, sum.subjects+t.subjects
		} else {
			sums[k] = &tally{findings: t.findings, subjects: t.subjects, last: t.last}
		}
	}
	var order []pile
	first := map[pile][]Finding{}
	for _, f := range e.findings {
		k := pile{root(f.names.cause), f.problem}
		if f.problem == callersOwn || len(first[k]) == maxExamples {
			continue
		}
		if first[k] = append(first[k], f); len(first[k]) == 1 {
			order = append(order, k)
		}
	}
	slices.SortStableFunc(order, func(a, b pile) int { return cmp.Compare(a.problem, b.problem) })
	for _, k := range order {
		t, d := sums[k], &problems[k.problem]
		g := &tierqv1.FindingGroup{
			Check: d.check, Result: d.result, Count: uint32(t.findings), Examples: examples(first[k]),
		}
		t.describe(g, first[k][0], e.AllTenants)
		titled := k.problem == hostSilent || k.problem == partitionFull
		heads := titled || k.problem == diskStalled || k.problem == engineStalled || k.problem == k.fault.problem
		if titled && k.cause != (cause{}) {
			g.Title = cmp.Or(e.titleOf(k.cause, first[k], t.subjects), g.Title)
		}
		entries = append(entries, entry{k.cause, cmp.Or(d.level, d.result), heads, g})
	}
	return entries
}

// titleOf names a full queue, or a few silent hosts. The result is "" if the general title is to stay.
func (e *Examination) titleOf(c cause, first []Finding, subjects int) string {
	if c.queue != "" {
		return "Queue " + validText(ofQueue(c.tenant, c.queue).text(e.AllTenants)) + " is full or nearly full"
	}
	if subjects == 1 || subjects > len(first) {
		return ""
	}
	var hosts []uint64
	for _, f := range first {
		hosts = append(hosts, f.Host)
	}
	return "H" + HostNames(hosts)[1:] + " are silent"
}

// ownEntries returns the findings of Check.
func (e *Examination) ownEntries() (entries []entry) {
	var causes []cause
	lists := map[cause]groupList{}
	for _, f := range e.findings {
		if f.problem != callersOwn || f.surveyed {
			continue
		}
		l := lists[f.names.cause]
		if l == nil {
			causes = append(causes, f.names.cause)
		}
		l.addOwn(f)
		lists[f.names.cause] = l
	}
	for _, c := range causes {
		for _, g := range lists[c] {
			g.Remedy = "" // The details say all that is known.
			entries = append(entries, entry{cause: c, level: g.Result, group: g})
		}
	}
	return entries
}
