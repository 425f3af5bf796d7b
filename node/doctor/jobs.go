package doctor

import (
	"slices"
	"strings"
	"time"
	"unicode"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// unhandledAfter is how long jobs may wait for a handler without a finding, so that a short deploy causes none.
const unhandledAfter = time.Minute

// jobs reports a group's jobs that no handler can start, and those that are suspected of crashing their workers.
func (e *Examination) jobs(s subject, a *tierqv1.GroupAccount) {
	waited := e.Now.Sub(time.UnixMilli(int64(a.GetUnhandledSinceUnixMs())))
	if a.GetUnhandled() > 0 && waited >= unhandledAfter {
		if f := e.find(jobsUnhandled, s); f != nil {
			f.say("no handler can start %d of its jobs, and the oldest has waited for %s: %s",
				a.Unhandled, waited.Truncate(time.Second), inert(a.UnhandledReason))
		}
	}
	if a.GetSuspects() > 0 {
		if f := e.find(jobsSuspected, s); f != nil {
			f.say("%d of its jobs were lost in repeated crashes of workers, and are delivered apart", a.Suspects)
		}
	}
}

// inert makes a worker's text fit for a finding. The result has one line, and no backquotes, because text in backquotes
// would pass for a command that the doctor advises.
func inert(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '`':
			return '\''
		case !unicode.IsGraphic(r):
			return ' '
		}
		return r
	}, text)
}

// Consumers reports each group of a queue whose backlog has no consumer, unless Queue has found the group unused. One
// reading cannot tell a missing consumer from one between two receives, so this check takes the verdict of a host's
// survey. A survey's own examination has that verdict on a card, through Concerns.
func (e *Examination) Consumers(tenant string, stats *tierqv1.QueueStats) {
	for _, name := range stats.GroupsWithoutConsumer {
		s := subject{Partition: Partition{Tenant: tenant, Queue: stats.Name}, form: aGroup, name: name}
		unused := func(f Finding) bool {
			return f.Check == problems[groupUnused].check && f.Subject == s.text(e.AllTenants)
		}
		if slices.ContainsFunc(e.findings, unused) {
			continue
		}
		if f := e.find(consumerMissing, s); f != nil {
			f.say("its messages have waited for over a minute, and no consumer holds, settles or asks for any")
		}
	}
}
