package doctor

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Groups returns one group for each check and result that has findings. Failures come first, and within a result a
// cause comes before its effects.
//
// If a check has found several kinds of problem, the title names each kind, and the remedy and the first examples are
// those of the gravest kind. The findings of Check come last, and a group of only those has a general title.
func (e *Examination) Groups() []*tierqv1.FindingGroup {
	var groups groupList
	for p := callersOwn + 1; p < problemCount; p++ {
		t, d := &e.tallies[p], &problems[p]
		if t.findings == 0 {
			continue
		}
		g := groups.of(d.check, d.result)
		if g.Count == 0 {
			t.describe(g, e.first(p, 1)[0], e.AllTenants)
		} else {
			g.Title += "; " + t.title(d, e.AllTenants)
		}
		g.Count += uint32(t.findings)
		g.Examples = append(g.Examples, examples(e.first(p, maxExamples-len(g.Examples)))...)
	}
	for _, f := range e.findings {
		if f.problem == callersOwn {
			groups.addOwn(f)
		}
	}
	slices.SortStableFunc(groups, func(a, b *tierqv1.FindingGroup) int {
		return cmp.Compare(a.Result, b.Result) // Fail sorts before Warn.
	})
	return groups
}

// first returns up to n findings of a problem.
func (e *Examination) first(p problem, n int) (found []Finding) {
	for i := 0; i < len(e.findings) && len(found) < n; i++ {
		if e.findings[i].problem == p {
			found = append(found, e.findings[i])
		}
	}
	return found
}

type groupList []*tierqv1.FindingGroup

// of returns the group of a check and a result, which it adds if need be.
func (l *groupList) of(check, result string) *tierqv1.FindingGroup {
	for _, g := range *l {
		if g.Check == check && g.Result == result {
			return g
		}
	}
	g := &tierqv1.FindingGroup{Check: check, Result: result}
	*l = append(*l, g)
	return g
}

func (l *groupList) addOwn(f Finding) {
	g := l.of(f.Check, f.Result)
	if g.Count == 0 {
		g.Title, g.Remedy = "The check "+f.Check+" did not pass", "Read the details, and run `tierq doctor`."
	}
	if g.Count++; len(g.Examples) < maxExamples {
		g.Examples = append(g.Examples, f.message())
	}
}

// describe gives a group the title and the remedy of the findings that t has counted.
func (t *tally) describe(g *tierqv1.FindingGroup, first Finding, allTenants bool) {
	title := t.title(&problems[first.problem], allTenants)
	g.Title, g.Remedy, g.Runbook = strings.ToUpper(title[:1])+title[1:], t.remedy(first), first.Runbook()
}

func (t *tally) title(d *description, allTenants bool) string {
	if t.subjects == 1 || d.many == "" {
		return strings.Replace(d.one, "{it}", validText(t.last.text(allTenants)), 1)
	}
	digits := strconv.Itoa(t.subjects)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return strings.Replace(d.many, "{n}", digits, 1)
}

// examples returns the first findings as messages.
func examples(findings []Finding) (messages []*tierqv1.Finding) {
	for _, f := range findings[:min(len(findings), maxExamples)] {
		messages = append(messages, f.message())
	}
	return messages
}

func (f *Finding) message() *tierqv1.Finding {
	return &tierqv1.Finding{
		Subject: validText(f.Subject), Detail: validText(f.Detail), Tenant: f.Tenant, Queue: f.Queue, Host: f.Host,
	}
}

// validText mends a text that a host has never sent, such as an error's. One bad byte would fail a whole answer.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
