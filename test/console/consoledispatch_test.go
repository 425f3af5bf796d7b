//go:build linux && integration

package console

import (
	"slices"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/test/internal/browser"
)

// steerFilter begins and ends with the two messages of send, and with the group $default alone.
func (a actor) steerFilter() {
	const awkward = `first=-x 'a'*,$key!=\*\,é|""`
	groups := browser.TableNamed("Groups")
	has := func(lines ...string) {
		holds(a.T, "the filter", func() bool {
			g := a.q.group("picky")
			return g != nil && slices.Equal(g.Config.Filter.Lines(), lines)
		})
	}
	a.Visit("queues/" + a.q.name + "?tab=groups")
	a.Click("main", "Try a filter")
	a.Fill("dialog", "Filter", "first==x")
	a.Click("dialog", "Count the matches")
	a.See("dialog [role=alert]", "character 7", "type=order.*")
	a.Fill("dialog", "Filter", awkward)
	require.Regexp(a.T, `(?m)^\s*1\s`, a.paste("dialog"))
	a.Click("dialog", "Count the matches")
	a.See("dialog", "matches 1 of 2 stored messages")
	a.Click("dialog", "Close")

	a.Click("main", "Create a group")
	a.Fill("dialog", "Name", "picky")
	a.Fill("dialog", "Filter", "type=order.#")
	a.See("dialog .warn", `did you mean "type=order.*"`)
	a.Fill("dialog", "Filter", awkward+"\n\ntype=refund\n")
	a.finish("Create the group")
	has(awkward, "type=refund")
	a.See(groups, awkward+" or type=refund; 1 skipped")
	for column, n := range map[string]string{"Stored": "2", "Skipped": "1", "Unfinished": "1", "Expired": "0"} {
		a.SeeCell("Outcomes", "picky", column, n)
	}
	a.Click(groups+" tr:last-child", "Configure")
	a.Fill("dialog", "Max attempts", "3")
	a.finish("Save the options")
	holds(a.T, "the new policy", func() bool { return a.q.group("picky").Config.MaxAttempts == 3 })
	has(awkward, "type=refund")
	a.Visit("queues")
	a.Visit("queues/" + a.q.name + "?tab=groups")
	a.Click(groups+" tr:last-child", "Configure")
	a.Fill("dialog", "Filter", "")
	a.finish("Save the options")
	has()
	require.NoError(a.T, a.q.c.DeleteGroup(a.T.Context(), a.q.name, "picky"))
}

// steerSchedule leaves one more message.
func (a actor) steerSchedule() {
	table := browser.TableNamed("Schedules")
	spec := func() *tierqv1.ScheduleSpec {
		s, _ := a.q.c.LookUpSchedule(a.T.Context(), a.q.name, "leap")
		return s.GetSpec()
	}
	a.Click(queueTabs, "Schedules")
	a.Click("main", "Create a schedule")
	a.Fill("dialog", "Name", "leap")
	a.Fill("dialog", "Cron", "30 2 29 feb *")
	a.Fill("dialog", "Time zone", "Europe/Berlin")
	a.Fill("dialog", "Body", awkwardText)
	a.Click("dialog", "More options")
	a.Fill("dialog", "If the last run", "skip")
	a.Fill("dialog", "Headers", "first="+awkwardLine)
	a.finish("Save the schedule")
	a.See(table, "30 2 29 feb *", "Europe/Berlin", "Next run (UTC)", "-02-29 01:30:00", "active")
	require.Contains(a.T, a.paste("section:has("+table+")"), "-02-29T02:30:00+01:00")

	a.Click("main", "Create a schedule")
	a.Fill("dialog", "Name", "leap")
	a.Fill("dialog", "Cron", "@daily")
	a.Fill("dialog", "Time zone", "EST")
	a.See("dialog .warn", "America/New_York")
	a.Click("dialog", "Save the schedule")
	a.See("dialog [role=alert]", "The schedule leap exists")
	a.Click("dialog", "Cancel")

	a.Click(table, "Change")
	a.Fill("dialog", "Missed runs", "none")
	a.finish("Save the schedule")
	holds(a.T, "the new policy", func() bool { return spec().GetMissed() == tierqv1.Missed_MISSED_NONE })
	s := spec()
	require.True(a.T, s.SkipIfPending && s.Zone == "Europe/Berlin" && string(s.Body) == awkwardText &&
		string(s.Headers[0].Value) == awkwardLine, "the other fields stay: %v", s)
	for _, verb := range []string{"Pause", "Resume"} {
		a.Click(table, verb)
		a.finish(verb + " the schedule")
		holds(a.T, verb, func() bool { return spec().GetPaused() == (verb == "Pause") })
	}
	a.Click(table, "Run now")
	a.finish("Run the schedule")
	a.Click(table, "Delete")
	a.destroy("Delete the schedule", a.q.name, "DeleteSchedule")
	holds(a.T, "the schedule is gone", func() bool { return spec() == nil })
	a.SeeNone(table)
}
