package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

func TestLimitsOnTheCommandLine(t *testing.T) { fleettest.Run(t, testLimitsOnTheCommandLine) }

func testLimitsOnTheCommandLine(t *testing.T) {
	f := nodetest.New(t)
	typed, await := onATerminal(t, f)
	typed("queue create q --partitions 2", "")
	typed("group create q w --rate 100/s --rate-per-key 10/1m:5", "")
	const both = `"rate":"100/1s","rate_per_key":"10/1m:5","max_in_flight_per_key":`
	require.Contains(t, typed("group configure q w --max-in-flight-per-key 3 --json", ""), both+"3")
	require.Contains(t, typed("group configure q w --lease 1m --json", ""), both+"3")
	require.Contains(t, typed("group create q w --rate 5/1s", ""), "`tierq group configure q w --rate 5/1s`")
	for flag, fix := range map[string]string{
		"--rate 100": "such as 100/1s", "--rate 0/1s": "a count above 0", "--rate 1/2d": "a period from 1ms to 1d",
		"--rate-per-key 1/1s:x": "a burst from 1", "--rate 1/5": "with its unit",
		"--max-in-flight-per-key 20000000": "--max-in-flight-per-key 20000000 is not in",
	} {
		require.Contains(t, typed("group configure q w "+flag, ""), fix)
	}

	file := filepath.Join(t.TempDir(), "queues.yaml")
	exported := typed("export", "")
	require.Regexp(t, `rate: 100/1s\n +rate_per_key: 10/1m:5\n +max_in_flight_per_key: 3\n`, exported)
	require.Contains(t, typed("group configure q w --rate none --rate-per-key= --max-in-flight-per-key 0 --json", ""),
		`"rate":"none","rate_per_key":"none","max_in_flight_per_key":0`)
	without := typed("export", "")
	for _, text := range []string{exported, without, exported} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		typed("apply -f "+file, "")
		require.Equal(t, text, typed("export", ""))
	}

	typed("group configure q w --rate none --rate-per-key 1/1h", "")
	typed("send q --lines --key a", "1\n2\n3\n")
	receipt := regexp.MustCompile(`"receipt":"([^"]+)"`).FindStringSubmatch(typed("receive q --group w --json", ""))[1]
	require.Regexp(t, `\nkey-limit .* has used up its rate of 1/1h`, typed("group explain q w --key a", ""))
	await(`THROTTLED\nw +3 +2 +1 .* 2\n`, "group lag q")
	require.Contains(t, typed("settle release q --group w --hold key "+receipt, ""), "give a delay")
	typed("settle release q --group w --delay 2h --hold key "+receipt, "")
	f.Advance(90 * time.Minute)
	require.Regexp(t, `\nheld .* the key is on hold until`, typed("group explain q w --key a", ""))
	f.Advance(time.Hour)
	require.Contains(t, typed("receive q --group w --json --wait 20s", ""), `"attempt":1,`)
}

func TestPrioritiesOnTheCommandLine(t *testing.T) {
	fleettest.Run(t, testPrioritiesOnTheCommandLine)
}

func testPrioritiesOnTheCommandLine(t *testing.T) {
	f := nodetest.New(t)
	typed, await := onATerminal(t, f)
	typed("queue create q", "")
	typed("group create q w", "")
	typed("send q plain", "")
	require.NotContains(t, typed("browse q", ""), "PRIORITY")
	typed("send q urgent --priority 7", "")
	typed("send q later --priority 2 --delay 1h", "")
	require.Regexp(t, `PRIORITY\n1 .* 0\n2 .* 7\n3 .* 2\n`, typed("browse q", ""))
	require.Regexp(t, `PRIORITY\n3 .* 2\n`, typed("delayed list q", ""))
	await(`BY_PRIORITY\nw +3 .* 7:1,2:1\n`, "group lag q")
	typed("receive q --group w --max 1 --lease 1ms", "")
	await(`\noutranked +1 .*priority 7 go first`, "group explain q w 1")
	require.Regexp(t, `"body":"urgent".*"priority":7`, typed("receive q --group w --json", ""))

	require.Contains(t, typed("send q x --priority 10", ""), "--priority 10: must be 0 to 9")
	typed("queue create ordered --ordering key", "")
	require.Contains(t, typed("send ordered x --priority 1", ""), "--max-in-flight-per-key 1")
}

func TestALimitWithRoomThrottlesNothing(t *testing.T) {
	fleettest.Run(t, testALimitWithRoomThrottlesNothing)
}

// The workers use up a limit and then stop, so the backlog soon waits only for them.
func testALimitWithRoomThrottlesNothing(t *testing.T) {
	f := nodetest.New(t)
	typed, await := onATerminal(t, f)
	for q, partitions := range map[string]string{"one": "1", "four": "4"} {
		typed("queue create "+q+" --partitions "+partitions, "")
		limits := []string{"rate 1/1m", "rate-per-key 1/1m", "max-in-flight-per-key 1"}
		for i, limit := range limits {
			typed(fmt.Sprintf("group create %s g%d --lease 1m --delays 1ms --%s", q, i, limit), "")
		}
		typed("send "+q+" --lines --key a", strings.Repeat("m\n", 60))
		for i, limit := range limits {
			group := fmt.Sprintf("%s g%d --json", q, i)
			typed("receive --max 10 --wait 20s "+group, "")
			await(`"throttled":59`, "group explain "+group)
			f.Advance(10 * time.Minute)
			await(`"verdict":"ready".*no consumer asks`, "group explain "+group)
			require.NotContains(t, typed("group lag "+q, ""), "THROTTLED", limit)
		}
	}
}
