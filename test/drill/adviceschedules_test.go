//go:build linux

package drill

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// adviseOnSchedules takes the texts of rare troubles from their sources: a wrong clock, and 1,000 schedules.
func adviseOnSchedules(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers; seq 6 | tierq send $Q --lines --header type=a")
	a.looks(a.do(asTenant("tierq group create $Q more --filter 'type=a|b' --dry-run")), "tryFilter: browse")
	warns := func(kind string) func(*examined) {
		return func(r *examined) { r.p.ScheduleWarnings = []*tierqv1.ScheduleWarning{{Kind: kind}} }
	}
	a.looksAtStaged(
		stagedLook{"scheduleSkipping: schedule list", warns(tierqv1.ScheduleWarningSkipping)},
		stagedLook{"scheduleLegacy: schedule list", warns(tierqv1.ScheduleWarningLegacyCron)},
		stagedLook{"zonesOld: schedule list", warns(tierqv1.ScheduleWarningOldZones)},
		stagedLook{"messagesUnmatched: group list, queues.go unmatched: group list",
			func(r *examined) { r.p.UnmatchedLately = true }},
		stagedLook{"messagesLost: group lag", func(r *examined) { r.g.LostLately = true }},
		stagedLook{"scheduleStuck: schedule list", func(r *examined) { r.p.ScheduleFault = "refused" }},
	)
	a.do("tierq schedule put $Q leap --cron '0 0 29 2 *' --paused")
	a.looks(a.fails(asTenant("tierq schedule run $Q nosuch")), "UnknownSchedule: schedule list")
	a.looks(api.TooManySchedules(a.tenant, "orders").Error(), "TooManySchedules: schedule list")
	skipping := &tierqv1.ScheduleSkipping{Runs: 3, Address: 1, Groups: []string{"workers"}}
	a.looks(api.ScheduleSkipping(a.tenant, &tierqv1.Schedule{Queue: "orders", Name: "leap", Skipping: skipping}, true),
		"ScheduleSkipping: group explain")
	a.mends(api.ScheduleAhead(a.tenant, "orders", "leap"), "ScheduleAhead: schedule resume", "$Q schedule leap")
	a.mends(a.do("echo 'queues: [{name: orders, schedules: []}]' | tierq apply -f - --tenant $T"),
		"planSchedules: schedule delete", "$Q schedule leap")
	adviseOnUnmatched(a)
}

// adviseOnUnmatched corrects a filter for one message at a time, and follows each advice to recover it.
func adviseOnUnmatched(a *advising) {
	a.do("tierq group configure $Q workers --filter type=a")
	a.do("for n in 0 1 2; do tierq send $Q lost$n --header type=t$n; done")
	explain := asTenant("tierq group explain $Q workers 9")
	a.until(explain, "unmatched")
	a.until("tierq group list $Q", `workers( +\d+){4} +6 `) // The group skips the three in the background.
	output := a.staged(func(r *examined) { r.p.UnmatchedKept = 3 })
	require.Contains(a.t, a.looks(output, "queues.go unmatched: browse"), "lost2")
	for n, advice := range []string{
		a.advice(output, "messagesUnmatched: message recover"),
		a.advice(output, "queues.go unmatched: message recover"),
		a.advice(a.do(explain), "filtered: message recover"),
	} {
		a.do(fmt.Sprint("tierq group configure $Q workers --filter type=t", n))
		a.do(advice)
		a.until("tierq receive $Q --group workers --max 10 --ack", fmt.Sprint("lost", n))
	}
}
