package main

import (
	"bytes"
	"encoding/json"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

const steering = "\x1b\a\r\x7f\u0085\u009b\u061c\u200e\u200f\u2028\u2029\u202a\u202e\u2066\u2069" +
	"\u00ad\u200b\u2060\u3164\ufeff\U000e0041"

func requirePlain(t *testing.T, text string) {
	t.Helper()
	for _, r := range steering {
		require.NotContains(t, text, string(r))
	}
}

func TestNoSteeringCharacterIsPrinted(t *testing.T) {
	fleettest.Run(t, testNoSteeringCharacterIsPrinted)
}

func testNoSteeringCharacterIsPrinted(t *testing.T) {
	const text = "a" + steering + "ü日本"
	table := cli.NewTable("TEXT")
	table.AddRow(text)
	var out bytes.Buffer
	require.NoError(t, table.WriteText(&out))
	require.Regexp(t, "^TEXT\na +ü日本\n$", out.String())
	require.Equal(t, "\ufffd", cli.Cell("\x9b"))

	out.Reset()
	require.NoError(t, table.WriteJSON(&out))
	requirePlain(t, out.String())
	var rows []struct{ Text string }
	require.NoError(t, json.Unmarshal(out.Bytes(), &rows))
	require.Equal(t, text, rows[0].Text)

	s := newShell(t, 1)
	for _, args := range [][]string{{"snapshot", "verify", text}, {"status", "--" + text}, {"wal", "stats", text}} {
		_, errs, _ := s.run(args...)
		require.Contains(t, errs, "ü日本")
		requirePlain(t, errs)
	}
	s.ok("queue", "create", "q")
	s.ok("send", "q", text)
	require.Equal(t, text+"\n", s.ok("receive", "q", "--ack"), "a pipe gets the body as it is")
	s.ok("send", "q", text)
	line := s.ok("receive", "q", "--output", "json")
	require.Contains(t, line, "ü日本")
	requirePlain(t, line)
}

func TestBodiesArePlainOnATerminal(t *testing.T) { fleettest.Run(t, testBodiesArePlainOnATerminal) }

func testBodiesArePlainOnATerminal(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("send", "q", "a\n\tb"+steering)
	var out, errs bytes.Buffer
	root := rootCommand(&cli.App{Out: &out, Err: &errs, OutIsTerminal: true})
	root.SetArgs([]string{"--addr", s.fleet.Addrs()[0], "receive", "q"})
	require.NoError(t, root.ExecuteContext(t.Context()))
	require.Regexp(t, "^a\n\tb +\n$", out.String())
}

func TestExportEscapesHiddenCharacters(t *testing.T) {
	fleettest.Run(t, testExportEscapesHiddenCharacters)
}

func testExportEscapesHiddenCharacters(t *testing.T) {
	typed, _ := onATerminal(t, nodetest.New(t))
	text := strconv.QuoteToASCII(`ü日本😀 \udb40\udc41\` + steering + "\u200d\nsecond line")
	require.Contains(t, typed("apply -f -", `queues: [{name: q, labels: [{name: "l\u202e", value: `+text+`}],
  groups: [{name: g, filter: ["type=a\u202eb"]}],
  schedules: [{name: s, every: 1h, body: `+text+`, headers: [{name: h, value: `+text+`}]}]}]`), "3 created")
	for _, line := range []string{"export", "export --json"} {
		file := typed(line, "")
		requirePlain(t, file)
		require.NotContains(t, file, "\u200d", line)
		require.Contains(t, file, "ü日本", line)
		require.Contains(t, file, `a\u202eb`, line)
		applied := typed("apply -f -", file)
		requirePlain(t, applied)
		require.Regexp(t, `^0 created, 0 changed, 3 unchanged\n.*it has an invisible character.*\n$`, applied, file)
	}
}
