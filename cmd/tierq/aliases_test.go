package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

func TestUsualNames(t *testing.T) {
	for _, path := range slices.AppendSeq(slices.Collect(maps.Keys(usualNames)), maps.Keys(aliasesByPath)) {
		assert.Equal(t, path, commandWords(commandAt(t, path)))
	}
	for usual, released := range map[string]string{
		"backup create": "snapshot save", "audit": "trail", "cron ls": "schedule list", "dlq retry": "dead redrive",
		"find": "browse", "message dead-letter": "message bury", "host delete": "host remove",
	} {
		assert.Equal(t, released, commandWords(commandAt(t, usual)))
	}
	for _, listed := range []string{
		"snapshot (backup)", "trail (audit)", "schedule (cron)", "dead (dlq)", "browse (find)",
	} {
		assert.Contains(t, typedHelp(t), "\n  "+listed+"  ")
	}
	assert.Equal(t, typedHelp(t, "snapshot", "--help"), typedHelp(t, "help", "backup"))
}

func TestANounThatCreatesAlsoListsAndDescribes(t *testing.T) {
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		has := func(verb string) bool {
			sub, _, _ := c.Find([]string{verb})
			return sub != c
		}
		if has("create") || has("put") {
			assert.True(t, has("create") && has("list") && has("describe"), c.CommandPath())
		}
		assert.Equal(t, has("delete"), has("remove"), c.CommandPath())
		assert.Equal(t, has("delete"), has("rm"), c.CommandPath())
	})
}

func TestATerminalCallsLeasedMessagesLeased(t *testing.T) {
	fleettest.Run(t, testATerminalCallsLeasedMessagesLeased)
}

func testATerminalCallsLeasedMessagesLeased(t *testing.T) {
	typed, await := onATerminal(t, nodetest.New(t))
	typed("queue create q", "")
	typed("group create q g --lease 1h", "")
	typed("send q one", "")
	await("^one\n$", "receive q g --consumer c")
	assert.Regexp(t, `LEASED\n1 +0 +1\n.*0:1 is leased to "c"`, typed("message remove q --group g --all", ""))
	assert.Contains(t, typed("message remove q --group g --all --json", ""), `"held":1`)
	assert.Contains(t, typed("group consumers q g --messages", ""), "LEASED_MS")
}

func typeUsualNames(f *tokenFleet) {
	const create = "cron create usual s --cron @yearly --header a=b --body "
	f.typeIn(
		typed{line: "bakup", exit: exitUsage, errs: "did you mean `tierq backup`\\?"},
		typed{line: "fnid q", exit: exitUsage, errs: "did you mean `tierq find`\\?"},
		typed{line: "message find q", exit: exitUsage, errs: "did you mean `tierq find`\\?"},
		typed{line: "__completeNoDesc bac", out: "^backup\n:4\n$"},
		typed{line: "__completeNoDesc que", out: "^queue\n:4\n$"},
		typed{line: "__completeNoDesc backup cr", out: "^create\n:4\n$"},
		typed{line: "__completeNoDesc queue upd", out: "^update\n:4\n$"},

		typed{line: "queue create usual"},
		typed{line: "group create usual --group g --lease 1h"},
		typed{line: "__complete dlq list usual g", out: "^g\n:4\n$"},
		typed{line: "send usual one"},
		typed{line: "find usual g", out: `STATE.*\n1 .* one `},
		typed{line: "receive usual g --wait 20s", out: "^one\n$"},
		typed{line: "group explain usual --group g 1", out: `\nleased +1 `},
		typed{line: "dlq list usual nosuch", exit: exitRefused, errs: "UNKNOWN_GROUP"},
		typed{line: "group describe usual g", out: `^GROUP .*IN_FLIGHT.*\ng .*\n\nGROUP .*LEASE_MS.*\ng .* 3600000 `},
		typed{line: "group describe usual g --json", out: `^{"group":"g",.*"options":{.*"lease_ms":3600000,.*}}\n$`},
		typed{line: "group describe usual nosuch", exit: exitRefused, errs: "UNKNOWN_GROUP"},

		typed{line: create + "first --json", out: `"created":true`},
		typed{line: "cron pause usual s"},
		typed{line: create + "first --json", out: `"state":"paused".*"created":false,"changed":false`},
		typed{line: create + "second --skip-if-pending", exit: exitRefused,
			errs: "exists with a different --skip-if-pending, --body: .* use put"},
		typed{line: "cron describe usual s", out: `HEADERS +BODY\ns +@yearly .* a=b +first\n$`},
		typed{line: "cron describe usual s --json", out: `^{"schedule":"s",.*"body":"first"`},
		typed{line: "cron describe usual nosuch", exit: exitRefused, errs: "UNKNOWN_SCHEDULE"},

		typed{line: "backup create usual " + f.path("usual")},
		typed{line: "backup describe " + f.path("usual"), out: `\nusual +0 `},
		typed{line: "backup describe " + f.path("nosuch"), exit: exitUsage, errs: "holds no backup"},
		typed{line: "host describe 2 --json", out: `^{"host":2,"role":"full"`},
		typed{line: "host describe 9", exit: exitRefused, errs: "UNKNOWN_HOST"},
		typed{line: "tenant create described --max-queues 7"},
		typed{line: "tenant describe described --tenant default", exit: exitUsage, errs: "different tenants"},
		typed{line: "tenant describe nosuch", exit: exitRefused},
		typed{line: "token describe 999999", exit: exitRefused, errs: "no token 999999"},
	)
	f.await(`"tenant":"described","max_queues":7,`, "tenant describe described --json")
	made, _ := f.ok("token create described --role admin")
	id := strings.Fields(strings.Split(made, "\n")[1])[0]
	f.await(`^{"token_id":`+id+`,"tenant":"described","roles":"admin"`, "token describe --json", id)
}
