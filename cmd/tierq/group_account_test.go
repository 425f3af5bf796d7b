package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

// The look-ahead holds about 16,400 messages. Counts of that size are kept between calls, and must still follow.
func TestOneKeyThatHoldsUpAllKeysIsNamed(t *testing.T) {
	t.Parallel()
	f := nodetest.New(t)
	typed := func(line, stdin string) string {
		var out, errs strings.Builder
		a := &app{in: strings.NewReader(stdin), out: &out, err: &errs, screen: &errs, outIsTerminal: true}
		a.execute(t.Context(), append([]string{"--addr", f.Addr}, strings.Fields(line)...))
		return out.String() + errs.String()
	}
	await := func(pattern, line string) {
		t.Helper()
		require.EventuallyWithT(t, func(c *assert.CollectT) { assert.Regexp(c, pattern, typed(line, "")) },
			time.Minute, 20*time.Millisecond)
	}
	typed("queue create q --ordering key", "")
	typed("group create q w --unlimited-attempts --delays 1h", "")
	typed("send q --lines --key hot", strings.Repeat("x\n", 17_000))
	typed("send q urgent --key other", "")
	await(`\nw +17001 +1 +0 +0 +0 +17000 +0 `, "group lag q")
	require.NotContains(t, typed("doctor q", ""), "look-ahead")

	head, err := f.Client.Receive(t.Context(), "q", "w", client.ReceiveOptions{})
	require.NoError(t, err)
	typed("settle nack q --group w "+head[0].Receipt, "")
	require.Regexp(t, `DEAD +RECEIVES +TEXT\nbeyond-look-ahead .* 1 +0 +17001 +0 +0 +1 +0 +17000 +0 +0 `+
		`.*explain message 1,`,
		typed("group explain q w", ""))
	require.Regexp(t, `\nbeyond-look-ahead +17001 `, typed("group explain q w --key other", ""))
	await(`\nw +17001 +0 +0 +1 +0 +17000 +0 `, "group lag q")
	await(`look-ahead +warn +q/w +nothing is ready, and 17000 messages are blocked`, "doctor q")

	typed("queue purge q --to 17000", "")
	await(`\nw +1 +1 +0 +0 +0 +0 +0 `, "group lag q")
	require.Equal(t, "urgent\n", typed("receive q --group w", ""))
}
