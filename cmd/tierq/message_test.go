package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// Each key of a second tenant's queue has two messages. The first of a and of b are in a backoff, and c's is held.
func TestFindAndAct(t *testing.T) { fleettest.Run(t, testFindAndAct) }

func testFindAndAct(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("queue create q")
	f.ok("send q a1 --key a")
	f.ok("tenant create shop")
	admin, consume := " --token-file "+f.token("shop", "admin"), " --token-file "+f.token("shop", "consume")
	rows := func(columns, line string) []string { return f.rows(columns, line+consume) }
	typeIn := func(lines ...typed) {
		t.Helper()
		for _, c := range lines {
			c.line += admin
			f.typeIn(c)
		}
	}
	sums := func(numbers string) string { return `\n` + strings.ReplaceAll(numbers, " ", " +") + `\n$` }
	typeIn(typed{line: "queue create q --partitions 4 --ordering key"}, typed{line: "group create q audit"},
		typed{line: "group create q g --delays 6h --lease 1h"}, typed{line: "send q later --key d --delay 1h"})
	receipts := map[string]string{}
	for _, key := range []string{"a", "b", "c"} {
		typeIn(typed{line: "send q --lines --header kind=order --key " + key, stdin: key + "1\n" + key + "2\n"})
		out, _ := f.ok("receive q --group g --wait 20s --consumer w7 --json" + consume)
		receipts[key] = regexp.MustCompile(`"receipt":"([^"]+)"`).FindStringSubmatch(out)[1]
	}
	typeIn(typed{line: "settle nack q --group g --reason poison " + receipts["a"]},
		typed{line: "settle nack q --group g --reason timeout " + receipts["b"]})

	require.ElementsMatch(t, []string{"a1 retrying 1 poison ", "a2 blocked 0  ", "b1 retrying 1 timeout ",
		"b2 blocked 0  ", "c1 in-flight 0  w7", "c2 blocked 0  ", "later delayed 0  "},
		rows("body state attempts reason consumer", "browse q --group g"))
	require.ElementsMatch(t, []string{"a1", "b1", "c1"}, rows("body", "browse q --group audit --state ready"))
	require.Equal(t, []string{"b2"}, rows("body", "browse q --key b --text 2 --header kind=order --since 1h"))
	require.Empty(t, rows("body", "browse q --until 1h"))
	require.Len(t, f.walk("browse q --filter kind=* --limit 4"+consume), 6)

	for _, line := range []string{"message remove q --dry-run", "dead redrive q --detach", "dead purge q --moved"} {
		require.Contains(t, f.refused(line+" --group g --all"+consume), "lacks the role")
	}
	c1 := strings.ReplaceAll(rows("partition address", "browse q --text c1")[0], " ", ":")
	typeIn(
		typed{line: "message remove q --group g --reason poison --dry-run", out: "WOULD_CHANGE.*" + sums("1 1 0")},
		typed{line: "message remove q --group g --reason poison", out: sums("1 1 0")},
		typed{line: "message remove q --group g --reason poison", out: sums("0 0 0")},
		typed{line: "receive q --group g --wait 20s --ack", out: "^a2\n$"},
		typed{line: "browse q --group audit --text a1", out: " ready "},

		typed{line: "message retry q --group g --all", out: sums("2 1 1"), errs: c1 + ` is leased to "w7"`},
		typed{line: "receive q --group g --wait 20s --ack --json", out: `"attempt":2,.*"b1"`},

		typed{line: "message bury q --group g --json " + c1, exit: exitRefused, errs: "--take-held",
			out: `"held":1,"held_messages":\[{"partition":\d,"address":\d,"consumer":"w7"}\]`},
		typed{line: "message bury q --group g --take-held --why stuck " + c1, out: sums("1 1 0")},
		typed{line: "settle ack q --group g " + receipts["c"], exit: exitRefused},
		typed{line: "message remove q --group g --all", out: sums("3 3 0")},
		typed{line: "dead list q --group g", out: " stuck "},
		typed{line: "message retry q --group g --state dead", out: sums("1 1 0")},
		typed{line: "receive q --group g --wait 20s --ack", out: "^c1\n$"},

		typed{line: "message remove q --group g", exit: exitUsage, errs: "or give --all"},
		typed{line: "message remove q --group g --key=", exit: exitUsage, errs: "--key is empty"},
		typed{line: "message remove q 1 --all", exit: exitUsage, errs: "addresses cannot be combined"},
		typed{line: "message remove q 1:x", exit: exitUsage, errs: "PARTITION:ADDRESS"},
		typed{line: "message remove q 1 --group g", exit: exitUsage, errs: "addresses belong to one partition"},
		typed{line: "message remove q --group g --state ready", exit: exitUsage, errs: "name both states"},
		typed{line: "message remove q --group g --state finished", exit: exitUsage, errs: "leave that state out"},
		typed{line: "browse q --state lost", exit: exitUsage, errs: "must be ready, in-flight"},
		typed{line: "browse q --since yesterday", exit: exitUsage, errs: "how long ago"},
		typed{line: "browse q --since 1h --until 2h", exit: exitUsage, errs: "must lie after"},
		typed{line: "browse q --text " + strings.Repeat("x", 256), exit: exitUsage, errs: "text: more than 255"},
	)
	require.Len(t, rows("body", "browse q --group audit --state ready,blocked,delayed"), 7)
	require.Equal(t, []string{"a1"}, f.rows("body", "browse q --key a"), "the default tenant's queue is untouched")
}
