package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

// requireApplied applies each file in turn, and demands that the export then equals the file.
func requireApplied(t *testing.T, typed func(line, stdin string) string, files ...string) {
	path := filepath.Join(t.TempDir(), "queues.yaml")
	for _, text := range files {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		typed("apply -f "+path, "")
		require.Equal(t, text, typed("export", ""))
		require.Contains(t, typed("apply -f "+path, ""), "0 created, 0 changed")
	}
}

func TestFiltersOnTheCommandLine(t *testing.T) { fleettest.Run(t, testFiltersOnTheCommandLine) }

func testFiltersOnTheCommandLine(t *testing.T) {
	typed, await := onATerminal(t, nodetest.New(t))
	typed("queue create q --partitions 2", "")
	typed("group create q all", "")
	typed("send q --lines --header type=a", "1\n2\n3\n")
	typed("send q 4 --header type=b", "")
	require.Regexp(t, `STORED +MATCHED\ntype=b +4 +1\n`, typed("group create q w --filter type=b --dry-run", ""))
	require.NotContains(t, typed("group list q", ""), "FILTER")
	typed(`group create q w --filter type=b --filter $key=x\,*`, "")
	await(`SKIPPED +FILTER\n.*\nw .* 3 +type=b or \$key=x\\,\*\n`, "group list q")
	require.Contains(t, typed("group create q w --filter type=c", ""), "`tierq group configure q w --filter type=c`")
	for flag, fix := range map[string]string{
		"--filter type==a": "character 6", "--filter type": "= or != must come here", "--dry-run": "needs a --filter",
	} {
		require.Contains(t, typed("group configure q w "+flag, ""), fix)
	}

	typed("group configure q w --lease 1m", "")
	with := typed("export", "")
	require.Contains(t, with, "type=b")
	typed("group configure q w --filter none", "")
	without := typed("export", "")
	require.NotContains(t, without, "type=b")
	requireApplied(t, typed, with, without, with)
}

func TestOrdinarySpellingsLeaveNoDifference(t *testing.T) {
	fleettest.Run(t, testOrdinarySpellingsLeaveNoDifference)
}

func testOrdinarySpellingsLeaveNoDifference(t *testing.T) {
	typed, _ := onATerminal(t, nodetest.New(t))
	const file = `
queues:
- name: q
  labels: {team: mail}
  groups: {name: g, rate: 0.5/s, start: 'time:1999-12-31 09:00'}
  schedules:
  - {name: a, cron: '*/60 * * * *', zone: utc, headers: {kind: x, x-trace: 1}}
  - {name: b, cron: '0 */24 * * *', zone: america/new_york, headers: {name: kind, value: x}}
  - {name: c, cron: '0 0 L * *', ttl: 1y}
`
	path := filepath.Join(t.TempDir(), "queues.yaml")
	require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
	typed("apply -f "+path, "")
	require.Contains(t, typed("apply -f "+path, ""), "0 created, 0 changed")
	exported := typed("export", "")
	for _, want := range []string{
		"rate: 1/2s", "{name: team, value: mail}", "cron: 0 * * * *", "{name: x-trace, value: ", "cron: 0 0 * * *",
		"zone: America/New_York", "cron: 0 0 L * *", "ttl: 365d",
	} {
		require.Contains(t, exported, want)
	}
	require.Equal(t, 2, strings.Count(exported, "{name: kind, value: x}"))
	require.Regexp(t, `\nc +0 0 L \* \* +UTC +active +2040-03-31T00:00:00Z +2040-04-30T`, typed("schedule list q", ""))
	require.NotContains(t, typed("schedule put q d --every 1h --zone utc", ""), "warning")
	typed("send q x --due 2040-03-02T09:00+01", "")
	require.Contains(t, typed("delayed list q", ""), "2040-03-02T08:00:00Z")
}

func TestSchedulesOnTheCommandLine(t *testing.T) { fleettest.Run(t, testSchedulesOnTheCommandLine) }

func testSchedulesOnTheCommandLine(t *testing.T) {
	f := nodetest.New(t)
	typed, _ := onATerminal(t, f)
	typed("queue create q", "")
	for flags, fix := range map[string]string{
		"": "--cron, --every", "--cron @fortnightly": "@daily", "--cron @daily --zone Berlin": "Europe/Berlin",
		"--every 1500ms": "whole seconds", "--every 1s --missed some": "latest, all or none",
		"--every 1s --priority 10": "--priority", "--every 1s --header tierq-schedule=x": "--header",
	} {
		require.Contains(t, typed("schedule put q s "+flags, ""), fix)
	}
	require.Regexp(t, `\ns +@yearly +Asia/Tokyo +active +\d+-01-01T00:00:00\+09:00`,
		typed("schedule put q s --cron @yearly --zone Asia/Tokyo --body 0 --header a=b --ttl 1h", ""))
	yearly := typed("export", "")
	typed("schedule put q s --every 8760h --missed all --skip-if-pending --priority 3 --body tick", "")
	requireApplied(t, typed, typed("export", ""), yearly)

	require.Contains(t, typed("schedule pause q s", ""), "paused")
	requireApplied(t, typed, typed("export", ""))
	typed("schedule resume q s", "")
	f.Advance(366 * 24 * time.Hour)
	require.Contains(t, typed("receive q --json --wait 20s", ""), `"tierq-scheduled-unix-ms"`)
	require.Contains(t, typed("schedule delete q s", ""), "deleted")
	require.Contains(t, typed("schedule run q s", ""), "UNKNOWN_SCHEDULE")
}

func TestASkippingScheduleIsReported(t *testing.T) { fleettest.Run(t, testASkippingScheduleIsReported) }

func testASkippingScheduleIsReported(t *testing.T) {
	typed, await := onATerminal(t, nodetest.New(t))
	typed("queue create q --partitions 2", "")
	typed("group create q main", "")
	typed("group create q side", "")
	typed("schedule put q s --every 1s --skip-if-pending", "")
	await(` skipping `, "schedule list q")
	require.NotContains(t, typed("doctor q", ""), "in a row", "a job may take a while")
	typed("group pause q side", "")
	require.Contains(t, typed("doctor q --json", ""), "the paused group side has not finished message 1")
	require.Contains(t, typed("schedule describe q s", ""), "side,main")
	require.Contains(t, typed("schedule list q --json", ""), `"pending_address":1,"pending_groups":"side,main"`)
}
