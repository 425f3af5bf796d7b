// Package doctor holds the checks of `tierq doctor`, so that the command and a host's console judge a fleet by the same
// code. The checks are functions of tierq.v1 messages: the caller fetches, and the package calls nobody, reads no
// clock, and neither changes nor keeps a message.
//
// A host examines thousands of queues every few seconds, so a check of a queue that passes neither formats nor
// allocates.
package doctor

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The results of a check.
const (
	OK   = "ok"
	Warn = "warn"
	Fail = "fail"
)

// maxExamples is the limit of FindingGroup.examples and NextLoss.examples.
const maxExamples = 10

// Examination collects the results of one look at a fleet. Call Fleet first, because the checks of queues need the
// hosts. A tenant of "" stands for the tenant of the caller's token.
//
// The zero value is ready for use. An Examination is not safe for concurrent use.
type Examination struct {
	// AllTenants names a queue TENANT/QUEUE in subjects, unless its tenant is the default one.
	AllTenants bool
	// Brief keeps only the first 10 findings of each kind and cause, and counts the others without formatting them.
	// Groups and Cards return the same either way.
	Brief bool
	// Now is the time of the readings, from which the wait of unhandled jobs is counted. If it is zero, such jobs are not
	// reported.
	Now time.Time

	alive    map[uint64]bool // says for each host of the fleet whether it works
	cuts     Cuts
	checks   []*check // in the order of their first use
	tallies  [problemCount]tally
	findings []Finding
	risks    risks
	// manyTenants makes commands name the default tenant too: the reader's own tenant may be another one.
	manyTenants bool
	// more is how many further queues the queue at hand stands for.
	more int

	// silent has the hosts that do no work: no host hears them, or they are stalled.
	silent  []uint64
	stalled map[uint64]bool
	// untrusted has the hosts that run, but with which a TLS handshake fails.
	untrusted map[uint64]bool
	faults    faults
	everyone  map[uint64]bool // alive as it would be if no host were silent
	full      []cause         // the queues that are a cause
	piles     map[pile]*tally
	// catalogStall is why the catalog has no leader, and stall the cause of what Check finds now.
	catalogStall, stall cause
	// surveyed and the concerns are for Cards alone. fullConcerns are those of the queues that are a cause.
	surveyed               []entry
	concerns, fullConcerns []*tierqv1.QueueStats
}

// Finding is a check that did not pass for one subject.
type Finding struct {
	// The columns of `tierq doctor`. Result is Warn or Fail. Commands in Detail stand in backquotes.
	Check, Result, Subject, Detail string
	// The tenant, queue and host that the finding is about; each may be zero.
	Tenant, Queue string
	Host          uint64

	problem problem
	names   names
	// surveyed says that a survey's card has the finding.
	surveyed bool
	// causeRemedy replaces the problem's remedy, if the finding follows from hosts that run or is about witnesses.
	causeRemedy string
}

// remedy returns the remedy, with its placeholders.
func (f *Finding) remedy() string { return cmp.Or(f.causeRemedy, problems[f.problem].remedy) }

// Runbook returns the entries of the runbook that the finding's remedy names, such as RB-15.
func (f *Finding) Runbook() []string {
	return runbookEntry.FindAllString(f.remedy(), -1)
}

// say sets the detail. Its commands get the finding's tenant.
func (f *Finding) say(format string, args ...any) {
	f.Detail = advice.Within(f.names.named, fmt.Sprintf(format, args...))
}

type check struct {
	name   string
	passed int
}

// tally counts the findings of one problem.
type tally struct {
	check    *check
	findings int
	// The title counts subjects. The findings about one subject follow each other, so the last subject suffices.
	subjects int
	last     subject
}

// add counts a finding that stands for n, and returns how many there were before.
func (t *tally) add(counted subject, n int) (before int) {
	if t.subjects == 0 || counted != t.last {
		t.subjects, t.last = t.subjects+n, counted
	}
	t.findings += n
	return t.findings - n
}

// Check notes an assertion of the caller's own, such as that a call was answered. Unless ok is true, the result is
// bad, which is Warn or Fail.
func (e *Examination) Check(name, subject string, ok bool, bad, format string, args ...any) {
	if c := e.named(name); ok {
		c.passed += 1 + e.more
		return
	}
	f := Finding{Check: name, Result: bad, Subject: subject, Detail: fmt.Sprintf(format, args...)}
	f.names.cause = e.stall
	e.findings = append(e.findings, f)
}

// Checks yields the name of each check that has run, and how often it passed, in the order of first use.
func (e *Examination) Checks() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for _, c := range e.checks {
			if !yield(c.name, c.passed) {
				return
			}
		}
	}
}

// Findings returns the findings in the order in which they were made. The caller must not change the slice.
func (e *Examination) Findings() []Finding { return slices.Clip(e.findings) }

func (e *Examination) named(name string) *check {
	for _, c := range e.checks {
		if c.name == name {
			return c
		}
	}
	c := &check{name: name}
	e.checks = append(e.checks, c)
	return c
}

func (e *Examination) tally(p problem) *tally {
	t := &e.tallies[p]
	if t.check == nil {
		t.check = e.named(problems[p].check)
	}
	return t
}

func (e *Examination) pile(k pile) *tally {
	if e.piles == nil {
		e.piles = map[pile]*tally{}
	}
	if e.piles[k] == nil {
		e.piles[k] = new(tally)
	}
	return e.piles[k]
}

// pass counts a pass of the check that looks for p.
func (e *Examination) pass(p problem) { e.tally(p).check.passed += 1 + e.more }

// unless counts a pass if ok is true, and else is find.
func (e *Examination) unless(ok bool, p problem, s subject) *Finding {
	if ok {
		e.pass(p)
		return nil
	}
	return e.find(p, s)
}

// find notes a problem, and returns the finding, to which the caller adds the detail at once. The result is nil if the
// finding is only counted, so no detail is formatted in vain.
func (e *Examination) find(p problem, s subject) *Finding {
	counted := s.counted(problems[p].perReplica)
	e.tally(p).add(counted, 1+e.more)
	if before := e.pile(pile{s.cause, p}).add(counted, 1+e.more); e.Brief && before >= maxExamples {
		return nil
	}
	e.findings = append(e.findings, Finding{
		Check: problems[p].check, Result: problems[p].result, Subject: s.text(e.AllTenants),
		Tenant: s.Tenant, Queue: s.Queue, Host: s.host, problem: p, names: e.namesOf(s),
		causeRemedy: e.causeRemedy(p, s.cause),
	})
	return &e.findings[len(e.findings)-1]
}
