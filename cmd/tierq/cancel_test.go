package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client/clienttest"
)

// cancelRow is a command line that is cancelled at its first call, then at its second, and so on until it ends.
type cancelRow struct {
	line string
	// says is a part of what one of the cancelled runs prints on stderr, and exit is the exit code of that run.
	says string
	exit int
}

const (
	noEffect = "cancelled: the last call had no effect"
	maybe    = "cancelled: the last call may have taken effect"
	partial  = "cancelled: the output may be incomplete"
)

// cancelRows run in this order on one fleet.
var cancelRows = []cancelRow{
	{"queue create q --partitions 2", maybe, 3},
	{"group create q g", maybe, 3},
	{"send q m --partition 0", "cancelled: the last call", 3}, // The stream may open before the message is written.
	{"send q --lines --atomic --key k", "cancelled: the last call", 3},
	{"queue grow q --partitions 3", `cancelled: queue "q" has 2 partitions and is still growing to 3`, 3},
	{"queue configure q --max-messages 1e6", maybe, 3},
	{"queue pause q", maybe, 3},
	{"queue resume q", maybe, 3},
	{"queue list", partial, 3},
	{"queue describe q", partial, 3},
	{"queue usage", noEffect, 3},
	{"browse q", noEffect, 3},
	{"job q/0/1", noEffect, 3},
	{"message cancel q/0/1", maybe, 3},
	{"message retry q --all", maybe, 3},
	{"message remove q 7", maybe, 3},
	{"message bury q --key k", maybe, 3},
	{"message recover q --all", maybe, 3},
	{"queue create target", maybe, 3},
	{"message move q --group g --key none --to-queue target --dry-run", "cancelled: a dry run changes nothing", 3},
	{"message move q --group g --key none --to-queue target",
		"continues in the fleet: follow it with `tierq message move-", 3},
	{"message move-status q", noEffect, 3},
	{"message move-cancel q", noEffect, 3},
	{"queue delete target", maybe, 3},
	{"lookup q 1 1 --partition 0", noEffect, 3},
	{"receive q --group g --wait 0", "cancelled: 0 messages were received, and 0 acked", 3},
	{"settle extend q R --group g --lease 1m", maybe, 3},
	{"settle release q R --group g", maybe, 3},
	{"settle nack q R --group g", maybe, 3},
	{"settle reject q R --group g", maybe, 3},
	{"settle ack q R --group g", maybe, 3},
	{"group list q", partial, 3},
	{"group describe q g", partial, 3},
	{"group lag q", partial, 3},
	{"group consumers q g", noEffect, 3},
	{"group explain q g", partial, 3},
	{"group holds q g", noEffect, 3},
	{"group lift q g --all", maybe, 3},
	{"group claim q g --min-idle 0s", maybe, 3},
	{"group configure q g --lease 40s", maybe, 3},
	{"group pause q g", maybe, 3},
	{"group resume q g", maybe, 3},
	{"group reset q g --start earliest", maybe, 3},
	{"group move q g 2 --partition 0", maybe, 3},
	{"dead list q --group g", noEffect, 3},
	{"dead redrive q --group g --all", maybe, 3},
	{"dead redrive q --group g --all --dry-run", "cancelled: a dry run changes nothing", 3},
	{"dead redrive q --group g --all --rate 9", "continues in the fleet: follow it with `tierq dead status q", 3},
	{"dead status q", noEffect, 3},
	{"dead cancel q", noEffect, 3},
	{"dead purge q --group g --all", maybe, 3},
	{"dead purge q --group g --all --moved", maybe, 3},
	{"delayed list q", noEffect, 3},
	{"delayed reschedule q 1 --partition 0 --delay 2h", maybe, 3},
	{"delayed cancel q 1 --partition 0", maybe, 3},
	{"schedule create q s --cron @yearly", maybe, 3},
	{"schedule describe q s", noEffect, 3},
	{"schedule put q s --cron @yearly", maybe, 3},
	{"schedule list q", noEffect, 3},
	{"schedule pause q s", maybe, 3},
	{"schedule resume q s", maybe, 3},
	{"schedule run q s", maybe, 3},
	{"schedule delete q s", maybe, 3},
	{"status", noEffect, 3},
	{"host list", partial, 3},
	{"host describe 1", partial, 3},
	{"events", noEffect, 3},
	{"trail", noEffect, 3},
	{"leader get q", noEffect, 3},
	{"doctor", "cancelled: the examination is not complete", 3},
	{"export", "cancelled: queue q: the last call had no effect", 3},
	{"apply -f DIR/file.yaml", "1 of 3 changes were applied: repeat the command to apply the rest\n" +
		"tierq: cancelled: create queue b: the last call may have taken effect", 3},
	{"shard digest q/0", noEffect, 3},
	{"shard check q/0", "cancelled: q/0: the wait has ended without a verdict, but a started round continues", 4},
	{"shard diff q/0", noEffect, 3},
	{"shard verify q", noEffect, 3},
	{"shard watch --once", noEffect, 3},
	{"shard release q/0 --host 2 --yes", noEffect, 3},
	{"replicate", maybe, 3},
	{"queue configure --all --replicas 2", maybe, 3},
	{"host standby 2", maybe, 3},
	{"host pause-repair 2 --for 1h", maybe, 3},
	{"rebalance --no-wait", "cancelled: the started moves continue in the fleet", 3},
	{"snapshot save a DIR/backup", "backup has no backup yet: repeat the command", 3},
	{"snapshot run DIR/runs", "runs has no new backup, and has lost none: repeat the command", 3},
	{"snapshot restore DIR/backup --as restored", "cancelled: 0 queues are restored: repeat the command", 1},
	{"tenant create t", "cancelled: tenant t is stored", 3},
	{"tenant configure t --max-bytes 1GB", "cancelled: tenant t is stored", 3},
	{"tenant put t --max-bytes 2GB", "cancelled: tenant t is stored", 3},
	{"tenant list", partial, 3},
	{"tenant describe", noEffect, 3},
	{"token create t --role produce", maybe, 3},
	{"token list", partial, 3},
	{"token describe 1", noEffect, 3},
	{"token revoke 1", maybe, 3},
	{"tenant delete t", maybe, 3},
	{"host token", maybe, 3},
	{"host remove 9", maybe, 3},
	{"queue purge q --all", maybe, 3},
	{"group delete q g", maybe, 3},
	{"queue delete q", maybe, 3},
}

// slowCancelRows follow, and are cancelled only until they have said their text.
var slowCancelRows = []cancelRow{
	{"bench --duration 50ms --dir DIR", "cancelled: no run had finished", 3},
	{"shard rebuild a/0 --host 2", "cancelled: the rebuild has begun: it continues", 4},
	{"host drain 2", "cancelled: the drain of host 2 has begun: it continues", 4},
}

// withoutCalls are the commands that call no host's API.
var withoutCalls = []string{
	"completion", "config", "dev", "errors", "help", "host join", "serve", "shard recover", "snapshot describe",
	"init", "snapshot list", "snapshot prune", "snapshot verify", "token generate", "version", "wal", "witness",
}

func TestEveryCommandHasACancelRow(t *testing.T) {
	rows := slices.Concat(cancelRows, slowCancelRows)
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		path := strings.TrimPrefix(c.CommandPath(), "tierq ") + " "
		local := slices.ContainsFunc(withoutCalls, func(s string) bool { return strings.HasPrefix(path, s+" ") })
		listed := slices.ContainsFunc(rows, func(r cancelRow) bool { return strings.HasPrefix(r.line+" ", path) })
		listed = listed || path == "work " // A signal is its normal end: see TestWorkStopsCleanlyAtEachCall.
		assert.True(t, c.HasSubCommands() || local || listed, "add `tierq %s` to cancelRows", path)
	})
}

var errInterrupt = errors.New("interrupt signal received")

// cancelAt runs a command line through a proxy that cancels the command in place of passing on a certain call.
func cancelAt(t *testing.T, host, line string, call int64) (stdout, stderr string, exit int, cancelled bool) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: protocols}
	defer transport.CloseIdleConnections()
	toHost := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host})
	toHost.Transport, toHost.FlushInterval, toHost.ErrorLog = transport, -1, log.New(io.Discard, "", 0)
	var calls atomic.Int64
	proxy := fleettest.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) == call {
			cancel(errInterrupt)
			<-r.Context().Done()
			return
		}
		toHost.ServeHTTP(w, r)
	}))
	proxy.Config.Protocols = protocols
	proxy.Start()
	defer proxy.Close()
	defer proxy.CloseClientConnections()

	var out, errs bytes.Buffer
	args := strings.Fields("--addr " + proxy.Listener.Addr().String() + " " + line)
	exit = run(ctx, args, strings.NewReader("a\nb\n"), &out, &errs)
	return out.String(), errs.String(), exit, ctx.Err() != nil
}

func TestACancelledCommandSaysSo(t *testing.T) { fleettest.Run(t, testACancelledCommandSaysSo) }

func testACancelledCommandSaysSo(t *testing.T) {
	fleet, dir := nodetest.NewFleet(t), t.TempDir()
	file := "queues:\n  - name: a\n    groups: [{name: g}]\n  - name: b\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file.yaml"), []byte(file), 0o600))
	for _, row := range slices.Concat(cancelRows, slowCancelRows) {
		said, all := false, ""
		for call := int64(1); !said || !slices.Contains(slowCancelRows, row); call++ {
			out, errs, exit, cancelled := cancelAt(t, fleet.Addr, strings.ReplaceAll(row.line, "DIR", dir), call)
			if all += errs; !cancelled {
				break
			}
			assert.NotEqual(t, exitOK, exit, "%s, call %d", row.line, call)
			assert.Regexp(t, `(^|\n)tierq: cancelled: [^:\n].*\n$`, errs, "%s, call %d", row.line, call)
			assert.NotRegexp(t, `[A-Z]_[A-Z]|CANCELLED|canceled|--timeout`, errs, "%s, call %d", row.line, call)
			assert.NotRegexp(t, `CANCELLED| fail `, out, "%s, call %d: a cancel is no finding", row.line, call)
			said = said || exit == row.exit && strings.Contains(errs, row.says)
		}
		assert.True(t, said, "%s: no run exits %d with %q:\n%s", row.line, row.exit, row.says, all)
	}
	queues, err := fleet.Client.ListQueues(t.Context(), "bench")
	require.NoError(t, err)
	require.Empty(t, queues, "scratch queues")
}

// interruptedInput gives its text, and then waits for more while the command is cancelled.
type interruptedInput struct {
	text   io.Reader
	cancel context.CancelCauseFunc
	end    <-chan struct{}
}

func (in *interruptedInput) Read(p []byte) (int, error) {
	if n, _ := in.text.Read(p); n > 0 {
		return n, nil
	}
	in.cancel(errInterrupt)
	<-in.end
	return 0, io.EOF
}

func TestACancelEndsTheWaitForInput(t *testing.T) {
	fleettest.Run(t, testACancelEndsTheWaitForInput)
}

func testACancelEndsTheWaitForInput(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	for _, row := range []cancelRow{
		{"send q --file -", "nothing was sent", 1},
		{"send q --lines --atomic", "nothing was sent", 1},
		{"send q --lines", "2 lines are stored, 0 more may be, and the rest is not", 1},
		{"apply -f -", "nothing was changed", 3},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		in := &interruptedInput{strings.NewReader("one\ntwo\nhalf a li"), cancel, t.Context().Done()}
		var errs bytes.Buffer
		exit := run(ctx, strings.Fields("--addr "+s.fleet.Addrs()[0]+" "+row.line), in, io.Discard, &errs)
		require.Equal(t, "tierq: cancelled: "+row.says+"\n", errs.String(), row.line)
		require.Equal(t, row.exit, exit, row.line)
	}
	require.Equal(t, "one\ntwo\n", s.ok("receive", "q", "--max", "9"))
}

func TestACancelledCommandThatHasFinishedSucceeds(t *testing.T) {
	fleettest.Run(t, testACancelledCommandThatHasFinishedSucceeds)
}

func testACancelledCommandThatHasFinishedSucceeds(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("send", "q", "m")
	ctx, cancel := context.WithCancelCause(t.Context())
	s.fleet.SetHook(func(call clienttest.Call) clienttest.Fate {
		if call.Procedure == "Ack" {
			cancel(errInterrupt)
		}
		return clienttest.Fate{}
	})
	var errs bytes.Buffer
	exit := run(ctx, []string{"--addr", s.fleet.Addrs()[0], "receive", "q", "--ack"}, nil, io.Discard, &errs)
	require.Error(t, ctx.Err())
	require.Equal(t, exitOK, exit)
	require.Equal(t, "received 1, acked 1, refused acks 0, acks of unknown outcome 0\n", errs.String())
}

func TestACancelEndsTheReadingOfFiles(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errInterrupt)
	missing := filepath.Join(t.TempDir(), "missing")
	for _, line := range []string{"snapshot verify", "wal dump", "wal verify", "wal stats"} {
		var errs bytes.Buffer
		require.Equal(t, exitLocal, run(ctx, append(strings.Fields(line), missing), nil, io.Discard, &errs))
		require.Equal(t, "tierq: cancelled: not all of "+missing+" was read\n", errs.String())
	}
}
