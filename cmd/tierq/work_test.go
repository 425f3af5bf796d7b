package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

func TestWorkRefusesBadInput(t *testing.T) { fleettest.Run(t, testWorkRefusesBadInput) }

func testWorkRefusesBadInput(t *testing.T) {
	s := newShell(t, 1)
	for line, want := range map[string]string{
		"-- true":                        "missing QUEUE",
		"q":                              "give either --url or a command",
		"q python send.py":               "-- COMMAND",
		"q URL -- true":                  "give either --url or a command",
		"q a --group b -- true":          "name different groups",
		"q --concurrency 0 -- true":      "--concurrency 0: must be 1 to 1000",
		"q --concurrency 1001 -- true":   "--concurrency 1001",
		"q --job-timeout 0 -- true":      "--job-timeout",
		"q --drain 13h -- true":          "--drain",
		"q --hold-for 0 -- true":         "--hold-for",
		"q --metrics 2112 -- true":       "must be HOST:PORT",
		"q --header-file f -- true":      "--header-file needs --url",
		"q URL --hold-for 1m":            "--hold-for needs a command",
		"q URL --content-type json":      "must be a media type",
		"q URL --header-file missing":    "--header-file: open missing",
		"q URL --ready-url /secret":      "--ready-url: must be an http or https URL",
		"q URL URL2":                     "--url is given twice",
		"q URL%zz":                       "--url: must be an http or https URL",
		"q --url http://127.0.0.1:70000": "the port must be",
	} {
		line = strings.ReplaceAll(line, "URL", "--url http://"+s.fleet.Addr(1)+"/secret")
		_, stderr, exit := s.run(strings.Fields("work " + line)...)
		assert.Equal(t, exitUsage, exit, line)
		assert.Contains(t, stderr, want, line)
		assert.NotContains(t, stderr, "secret", line)
	}

	_, stderr, exit := s.run("work", "absent", "--", "./no-such-program")
	require.Equal(t, exitLocal, exit, "the program is looked up before the first call")
	require.Contains(t, stderr, "cannot start the command")
	_, stderr, exit = s.run("work", "absent", "--", "true")
	require.Equal(t, exitRefused, exit, stderr)
}

func TestWorkPassesArgumentsOn(t *testing.T) { fleettest.Run(t, testWorkPassesArgumentsOn) }

func testWorkPassesArgumentsOn(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("send", "q", "job")
	require.Equal(t, "a/b --group  -- --help\n", s.ok("work", "q", "--", "echo", "a/b", "--group", "", "--", "--help"))
}

func TestWorkStopsCleanlyAtEachCall(t *testing.T) { fleettest.Run(t, testWorkStopsCleanlyAtEachCall) }

func testWorkStopsCleanlyAtEachCall(t *testing.T) {
	host := nodetest.New(t)
	require.NoError(t, host.Client.EnsureQueue(t.Context(), "q", client.QueueSpec{}))
	for call := range int64(2) { // The runner locates the queue, and opens a stream.
		_, stderr, exit, cancelled := cancelAt(t, host.Addr, "work q -- true", call+1)
		require.True(t, cancelled)
		require.Equal(t, exitOK, exit, stderr)
		require.Empty(t, stderr)
	}
}

func TestFollowWithoutAckPointsToWork(t *testing.T) {
	fleettest.Run(t, testFollowWithoutAckPointsToWork)
}

func testFollowWithoutAckPointsToWork(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	for flags, warns := range map[string]bool{"--follow --json": true, "--follow --ack": false, "--json": false} {
		s.ok("send", "q", "job")
		_, stderr, exit := s.run(strings.Fields("receive q --max 1 " + flags)...)
		require.Equal(t, exitOK, exit)
		require.Equal(t, warns, strings.Contains(stderr, "`tierq work --help`"), flags)
	}
}
