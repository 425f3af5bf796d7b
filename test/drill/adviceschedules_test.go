//go:build linux

package drill

import (
	"github.com/tierq/tierq/node/api"
)

// adviseOnSchedules takes the texts of rare troubles from their sources: a wrong clock, and 1,000 schedules.
func adviseOnSchedules(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers; seq 6 | tierq send $Q --lines --header type=a")
	a.looks(a.do(asTenant("tierq group create $Q more --filter 'type=a|b' --dry-run")), "tryFilter: browse")
	a.looksAtStaged(
		stagedLook{"messagesUnmatched: group list, queues.go unmatched: group list",
			func(r *examined) { r.p.UnmatchedLately = true }},
		stagedLook{"scheduleStuck: schedule list", func(r *examined) { r.p.ScheduleFault = "refused" }},
	)
	a.do("tierq schedule put $Q leap --cron '0 0 29 2 *' --paused")
	a.looks(a.fails(asTenant("tierq schedule run $Q nosuch")), "UnknownSchedule: schedule list")
	a.looks(api.TooManySchedules(a.tenant, "orders").Error(), "TooManySchedules: schedule list")
	a.mends(api.ScheduleAhead(a.tenant, "orders", "leap"), "ScheduleAhead: schedule resume", "$Q schedule leap")
	a.mends(a.do("echo 'queues: [{name: orders, schedules: []}]' | tierq apply -f - --tenant $T"),
		"planSchedules: schedule delete", "$Q schedule leap")
}
