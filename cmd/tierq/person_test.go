package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// atTerminal runs a command line as if stdin, stdout and stderr were a terminal.
func (s *shell) atTerminal(ctx context.Context, in io.Reader, line string) (stdout, stderr string, exit int) {
	var out, errs strings.Builder
	a := &cli.App{In: in, Out: &out, Err: &errs, Screen: &errs, OutIsTerminal: true}
	exit = execute(ctx, a, append([]string{"--addr", s.fleet.Addr(1)}, strings.Fields(line)...))
	return out.String(), errs.String(), exit
}

// A script that somebody starts by hand has a terminal too, and must not meet a question.
func TestNothingIsAskedAtATerminal(t *testing.T) { fleettest.Run(t, testNothingIsAskedAtATerminal) }

func testNothingIsAskedAtATerminal(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("group", "create", "q", "g")
	for _, line := range []string{"dead purge q --group g --all", "queue delete q"} {
		_, errs, exit := s.atTerminal(t.Context(), strings.NewReader(""), line)
		require.Equal(t, exitOK, exit, line)
		require.Empty(t, errs)
	}
}

func TestTheNullDeviceIsNoTerminal(t *testing.T) {
	null, err := os.Open(os.DevNull)
	require.NoError(t, err)
	defer null.Close()
	require.False(t, cli.IsTerminal(null))
}

func TestTablesForAPerson(t *testing.T) { fleettest.Run(t, testTablesForAPerson) }

func testTablesForAPerson(t *testing.T) {
	s := newShell(t, 2)
	s.ok("queue", "create", "q", "--ttl", "7d", "--max-bytes", "1GiB")
	s.ok("group", "create", "q", "g", "--lease", "90s")
	s.ok("send", "q", "one")
	s.ok("send", "q", "two")
	for line, want := range map[string]string{
		"queue configure q":        `(?s)^QUEUE +q\n.*\nMAX_BYTES +1073741824 \(1GiB\)\n.*\nTTL_MS +604800000 \(7d\)\n`,
		"group configure q g":      `\nLEASE_MS +90000 \(1m30s\)\n`,
		"queue configure q --json": `^{"queue":"q",`,
		"status":                   `ALIVE +ASKED .*\n1 +full +yes +yes .*\n2 +full +yes +- `,
		"status --json":            `"answers":false`,
		"group lag q": `^GROUP +UNFINISHED +READY +IN_FLIGHT +RETRYING +DELAYED +BLOCKED +DEAD +RECEIVES ` +
			`+OLDEST_ADDRESS .*PARKED\ng +2 +2 +0 `,
		"group lag q --json": `"unfinished":2,"in_flight":0,"retrying":0,"dead":0,"waiting":0,` +
			`.*"ready":2,"in_backoff":0,`,
		"group list q": `UNFINISHED +READY +IN_FLIGHT +RETRYING +DELAYED +BLOCKED +DEAD +ACKED ` +
			`+RECEIVES +HOME_API\n`,
		"queue describe q": `(?s)WITH_DELAY.*UNFINISHED +READY .* RECEIVES`,
		"queue list":       `QUORUM +BACKLOG +READY +IN_FLIGHT +RETRYING +DELAYED +BLOCKED +DEAD\n.* 2 +2( +0){5}\n$`,
	} {
		out, _, _ := s.atTerminal(t.Context(), nil, line)
		require.Regexp(t, want, out)
	}
}

func TestAShortLineIsSentWhileThePipeIsOpen(t *testing.T) {
	fleettest.Run(t, testAShortLineIsSentWhileThePipeIsOpen)
}

func testAShortLineIsSentWhileThePipeIsOpen(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	r, w := io.Pipe()
	s.stdin = r
	done := make(chan int)
	go func() {
		_, _, exit := s.run("send", "q", "--lines")
		done <- exit
	}()
	_, err := io.WriteString(w, "a\n")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(s.fleet.Bodies("q")) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, w.Close())
	require.Equal(t, exitOK, <-done)
}

func TestQueueListWithoutLeader(t *testing.T) { fleettest.Run(t, testQueueListWithoutLeader) }

func testQueueListWithoutLeader(t *testing.T) {
	s := newShell(t, 2)
	s.ok("queue", "create", "q")
	s.fleet.SetLeader(0)
	out, errs, exit := s.run("queue", "list")
	require.Equal(t, exitOK, exit)
	require.Regexp(t, `electing( +-){8}\n$`, out)
	require.Contains(t, errs, "1 of 1 queues were not counted: see `tierq queue describe q`")
	require.Contains(t, s.ok("queue", "list", "--json"), `"waiting":null,"in_flight":null,"dead":null,"backlog":null,`)
}

func TestQueueListGoesOnWithoutTheCountsOfAQueue(t *testing.T) {
	fleettest.Run(t, testQueueListGoesOnWithoutTheCountsOfAQueue)
}

func testQueueListGoesOnWithoutTheCountsOfAQueue(t *testing.T) {
	never := make(chan struct{})
	for _, fate := range []clienttest.Fate{{Err: code.New(code.NotPermitted, "")}, {Hold: never}} {
		s := newShell(t, 1)
		s.ok("queue", "create", "q")
		s.fleet.SetHook(func(c clienttest.Call) clienttest.Fate {
			if c.Procedure == "DescribeQueue" {
				return fate
			}
			return clienttest.Fate{}
		})
		require.Regexp(t, `healthy( +-){8}\n$`, s.ok("queue", "list"))
	}
}
