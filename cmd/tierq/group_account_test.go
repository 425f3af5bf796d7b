package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

// onATerminal returns a function that runs a command line, and one that repeats a line until its output matches.
func onATerminal(t *testing.T, f *nodetest.Fleet) (typed func(line, stdin string) string,
	await func(pattern, line string)) {
	typed = func(line, stdin string) string {
		var out, errs strings.Builder
		a := &cli.App{In: strings.NewReader(stdin), Out: &out, Err: &errs, Screen: &errs, OutIsTerminal: true}
		execute(t.Context(), a, append([]string{"--addr", f.Addr}, strings.Fields(line)...))
		return out.String() + errs.String()
	}
	await = func(pattern, line string) {
		t.Helper()
		require.EventuallyWithT(t, func(c *assert.CollectT) { assert.Regexp(c, pattern, typed(line, "")) },
			time.Minute, 20*time.Millisecond)
	}
	return typed, await
}

// A count reads about 16,400 messages. Counts of that size are kept between calls, and must still follow.
func TestAStuckKeyHoldsUpNoOther(t *testing.T) { fleettest.Run(t, testAStuckKeyHoldsUpNoOther) }

func testAStuckKeyHoldsUpNoOther(t *testing.T) {
	f := nodetest.New(t)
	typed, await := onATerminal(t, f)
	typed("queue create q --ordering key", "")
	typed("group create q w --unlimited-attempts --delays 1h", "")
	typed("send q --lines --key hot", strings.Repeat("x\n", 17_000))
	typed("send q urgent --key other", "")
	await(`\nw +17001 +1 +0 +0 +0 +17000 +0 `, "group lag q")

	head, err := f.Client.Receive(t.Context(), "q", "w", client.ReceiveOptions{})
	require.NoError(t, err)
	typed("settle nack q --group w "+head[0].Receipt, "")
	require.Regexp(t, `\nready +17001 `, typed("group explain q w --key other", ""))
	require.Equal(t, "urgent\n", typed("receive q --group w", ""))
	typed("send q later --key third", "")
	await(`\nw +17002 +1 +1 +1 +0 +16999 +0 `, "group lag q")
	require.Regexp(t, `\nblocked +17000 .*message 1 of the same key`, typed("group explain q w 17000", ""))
	require.NotContains(t, typed("doctor q", ""), "look-ahead")
}

func TestManyDelayedMessagesStopNoOther(t *testing.T) {
	testtier.Integration(t, "a large input")
	fleettest.Run(t, testManyDelayedMessagesStopNoOther)
}

func testManyDelayedMessagesStopNoOther(t *testing.T) {
	f := nodetest.New(t)
	typed, await := onATerminal(t, f)
	typed("queue create q --ordering key", "")
	typed("group create q w", "")
	typed("send q --lines --delay 1h", strings.Repeat("x\n", 132_000))
	typed("send q urgent --key other", "")
	require.Regexp(t, `\nready +132001 `, typed("group explain q w 132001", ""))
	require.Equal(t, "urgent\n", typed("receive q --group w --wait 20s", ""))
	await(`\nleased .* 0 +1 +0 +132000 +0 `, "group explain q w")
}
