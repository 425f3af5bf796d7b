package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// TestFinishedMessagesAndBacklogs types, without a pause, what must not cost a message or a refusal.
func TestFinishedMessagesAndBacklogs(t *testing.T) {
	fleettest.Run(t, testFinishedMessagesAndBacklogs)
}

func testFinishedMessagesAndBacklogs(t *testing.T) {
	fleet := openTokenFleet(t)
	for name, test := range map[string]func(*tokenFleet){
		"limits": testLimitsCountWhatIsWanted, "quota": testQuotaCountsWhatIsWanted, "set-up": testBacklogOutlastsSetUp,
	} {
		t.Run(name, func(t *testing.T) { test(fleet.in(t)) })
	}
}

func (f *tokenFleet) sendLines(queue string, n int) {
	f.t.Helper()
	f.typeIn(typed{line: "send --lines " + queue, stdin: strings.Repeat("m\n", n)})
}

// putOff sends a message, and has the group w retry it much later.
func (f *tokenFleet) putOff(tenant, queue string) {
	f.ok("send --tenant", tenant, queue, "important")
	out, _ := f.ok("receive --group w --wait 20s --output json --tenant", tenant, queue)
	var m struct{ Receipt string }
	require.NoError(f.t, json.Unmarshal([]byte(out), &m))
	f.ok("settle nack --group w --tenant", tenant, "--", queue, m.Receipt)
}

func (f *tokenFleet) ackSome(tenant, queue string, n int) {
	for n > 0 {
		out, _ := f.ok("receive --group w --wait 20s --ack --output json --tenant", tenant, queue,
			"--max", fmt.Sprint(n))
		require.NotEmpty(f.t, out, "%d messages of %s are missing", n, queue)
		n -= strings.Count(out, "\n")
	}
}

func testLimitsCountWhatIsWanted(f *tokenFleet) {
	for _, overflow := range []string{"reject", "drop-oldest"} {
		f.ok("queue create --max-messages 100 --overflow", overflow, overflow)
		f.ok("group create --delays 1h", overflow, "w")
		f.putOff("default", overflow)
		f.sendLines(overflow, 50)
		f.ackSome("default", overflow, 50)
		f.sendLines(overflow, 99)
		out, _ := f.ok("browse", overflow)
		require.Contains(f.t, out, "important")
	}
}

func testQuotaCountsWhatIsWanted(f *tokenFleet) {
	f.ok("tenant create acme --max-bytes 1MiB")
	f.await("q", "queue create q --partitions 2 --tenant acme")
	f.ok("group create q w --delays 1h --tenant acme")
	f.putOff("acme", "q")
	body := f.write("body", strings.Repeat("x", 300_000))
	for range 12 {
		f.ok("send q --tenant acme --file", body)
		f.ackSome("acme", "q", 1)
	}
}

func testBacklogOutlastsSetUp(f *tokenFleet) {
	for _, queue := range []string{"typed", "applied"} {
		f.ok("queue create --partitions 4", queue)
		f.sendLines(queue, 30)
	}
	f.ok("group create typed audit --start latest")
	made := f.apply("queues: [{name: applied, groups: [{name: audit, start: latest}, {name: w}]}]")
	require.Regexp(f.t, `(?s)applied/w.*applied/audit`, made)
	// Housekeeping has been there once a message that the first group has acked is removed.
	f.ok("send typed later --partition 0")
	f.ok("receive typed --group audit --wait 20s --ack")
	f.await(`"messages": ?30\b`, "--json queue describe typed")
	f.ok("group create typed w")
	f.ackSome("default", "typed", 30)
	f.ackSome("default", "applied", 30)
}
