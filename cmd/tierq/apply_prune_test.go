package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

// applying returns the command line that applies a file with this text.
func applying(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "queues.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return "apply -f " + path
}

func TestApplyNamesAndPrunesWhatHasLeft(t *testing.T) {
	fleettest.Run(t, testApplyNamesAndPrunesWhatHasLeft)
}

func testApplyNamesAndPrunesWhatHasLeft(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	o.script(applying(t, `{owner: pay, queues: [{name: old},
  {name: q, groups: [{name: g}, {name: audit}], schedules: [{name: nightly, every: 24h}]}]}`))
	o.script("send q --lines", "1\n2\n")
	o.script("send old x")

	next := applying(t, `{owner: pay, queues: [{name: q, groups: [{name: g}, {name: renamed}]}]}`)
	named := o.script(next + " --json --dry-run")
	require.Contains(t, named, `"not_in_file":[{"kind":"schedule","tenant":"default","queue":"q","schedule":"nightly"},`+
		`{"kind":"group","tenant":"default","queue":"q","group":"audit"},`+
		`{"kind":"queue","tenant":"default","queue":"old"}]`)
	require.Regexp(t, "(?s)lacks schedule nightly.*lacks group audit.*lacks its queue old", named)

	o.declines(next+" --prune", "delete group q/audit: the group has 2 unfinished messages")
	require.Contains(t, o.script(next+" --prune --dry-run"), "1 to create, 0 to change, 2 unchanged, 3 to delete\n")
	done := o.script(next + " --prune --json")
	require.Contains(t, done, `"queue":"old","options":[],"loss":{"unfinished":1,"dead":0,"unmatched":0,"finished":0}`)
	require.Contains(t, done, "warning: delete queue old: the queue has 1 unfinished message")
	require.Equal(t, "0 created, 0 changed, 3 unchanged\n", o.script(next))
	require.Equal(t, "[]\n", o.script("schedule list q --json"))
	require.NotContains(t, o.script("queue list")+o.script("group list q"), "old")
	require.Equal(t, "1\n2\n", o.script("receive q --group renamed --max 2"))
	require.NotContains(t, o.script("export"), "owner")
}

func TestPruningSparesOtherTeams(t *testing.T) { fleettest.Run(t, testPruningSparesOtherTeams) }

func testPruningSparesOtherTeams(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	o.script("queue create manual")
	const source = `{name: source, groups: {name: g, dead_letter_queue: dlq}}`
	ship := applying(t, `{owner: ship, queues: [{name: parcels}, {name: shared, labels: [], groups: {name: ship}}]}`)
	o.script(applying(t, `{owner: pay, queues: [{name: manual}, {name: shared, groups: {name: pay}}, {name: dlq}, `+
		source+`]}`))
	require.Contains(t, o.script(ship+" --prune"), "--prune leaves the groups and schedules of queue shared")
	require.Contains(t, o.script(applying(t, `queues: [{name: parcels}]`)+" --prune"), "the file lacks 4 queue(s)")

	pay := applying(t, `{owner: pay, queues: [`+source+`]}`) + " --prune --json"
	kept := o.script(pay)
	require.Contains(t, kept, `"queue":"dlq","kept":"it is a dead-letter queue of queue source"`)
	require.Contains(t, kept, `"queue":"manual","kept":"the file has not created it"`)
	require.Contains(t, kept, `"queue":"shared","kept":"the file of owner ship names it too"`)
	require.NotContains(t, o.script(pay), "manual", "the mark is gone")
	require.Regexp(t, "(?s)dlq.*manual.*parcels.*shared.*source", o.script("queue list"))
	require.Regexp(t, "(?s)\npay .*\nship ", o.script("group list shared"))

	_, errs, exit := o.run(applying(t, "owner: pay\nqueues: [{name: \"orders-${STAGE:-dev}\"}]"), "", false)
	require.Equal(t, exitUsage, exit)
	require.Contains(t, errs, "the variable STAGE: put it into the owner too")
}

func TestApplyAsksBeforeASideEffect(t *testing.T) { fleettest.Run(t, testApplyAsksBeforeASideEffect) }

func testApplyAsksBeforeASideEffect(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	o.fill("log", "--mode log")
	o.declines(applying(t, `queues: [{name: log, mode: work, groups: {name: g, lease: 1m}}]`),
		"change queue log: the new options can delete 2 unmatched messages")
	o.script("queue create q")
	o.script("send q x")
	o.declines(applying(t, `queues: [{name: q, groups: {name: g, start: latest}}]`), "skips 1 unfinished message")
	o.isNotAsked(applying(t, `queues: [{name: q, groups: [{name: g, start: latest}, {name: all, rate_per_key: 1/1d}]}]`))
	o.declines(applying(t, `queues: [{name: q, partitions: 2}]`), "full rate per key in group all")
}
