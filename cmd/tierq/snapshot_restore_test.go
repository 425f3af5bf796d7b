package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// outcomes runs a restore that ends with an exit code, and returns some columns of its table.
func (f *tokenFleet) outcomes(exit int, columns, flags, dir string) (rows []string, notes string) {
	f.t.Helper()
	out, notes, got := f.run("--json snapshot restore "+flags, dir)
	require.Equal(f.t, exit, got, "%s%s", out, notes)
	var table []map[string]any
	require.NoError(f.t, json.Unmarshal([]byte(out), &table), notes)
	for _, row := range table {
		var cells []string
		for column := range strings.FieldsSeq(columns) {
			cells = append(cells, fmt.Sprint(row[column]))
		}
		rows = append(rows, strings.Join(cells, " "))
	}
	return rows, notes
}

// publish sends the messages PREFIX-0 to PREFIX-(n-1) with three keys, and returns their bodies.
func (f *tokenFleet) publish(c *client.Client, queue, prefix string, n int) (bodies []string) {
	var list []client.Message
	for i := range n {
		bodies = append(bodies, fmt.Sprint(prefix, "-", i))
		list = append(list, client.Message{Key: []byte{'a' + byte(i%3)}, Body: []byte(bodies[i])})
	}
	_, err := c.Publish(f.t.Context(), queue, list...)
	require.NoError(f.t, err)
	return bodies
}

// application is a worker that creates its queue and group at its start, as the manual advises.
type application struct {
	mu      sync.Mutex
	handled []string
}

func startApplication(t *testing.T, c *client.Client, queue string, spec client.QueueSpec) *application {
	require.NoError(t, c.EnsureQueue(t.Context(), queue, spec))
	require.NoError(t, c.EnsureGroup(t.Context(), queue, "g", client.GroupSpec{}))
	a, ended := &application{}, make(chan error, 1)
	go func() {
		ended <- c.Consume(t.Context(), queue, "g", func(_ context.Context, d *client.Delivery) error {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.handled = append(a.handled, string(d.Body))
			return nil
		}, client.ConsumeOptions{})
	}()
	t.Cleanup(func() { <-ended })
	return a
}

// await returns the handled bodies once they are exactly the wanted ones.
func (a *application) await(t *testing.T, want ...[]string) (handled []string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		a.mu.Lock()
		defer a.mu.Unlock()
		handled = slices.Clone(a.handled)
		assert.Equal(t, slices.Sorted(slices.Values(slices.Concat(want...))), slices.Sorted(slices.Values(handled)))
	}, time.Minute, 20*time.Millisecond)
	return handled
}

// produce publishes until the returned function is called, which returns the confirmed bodies.
func produce(t *testing.T, c *client.Client, queue string) (stop func() []string) {
	var sent []string
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	send := func() {
		body := fmt.Sprint("new-", len(sent))
		_, err := c.Publish(context.WithoutCancel(ctx), queue, client.Message{Key: []byte("a"), Body: []byte(body)})
		assert.NoError(t, err)
		sent = append(sent, body)
	}
	send()
	running.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			send()
		}
	})
	stop = func() []string {
		cancel()
		running.Wait()
		return sent
	}
	t.Cleanup(func() { stop() })
	return stop
}

func TestRestoreALostFleetUnderItsApplications(t *testing.T) {
	fleettest.Run(t, testRestoreALostFleetUnderItsApplications)
}

func testRestoreALostFleetUnderItsApplications(t *testing.T) {
	lost, f := openTokenFleet(t), openTokenFleet(t)
	dir, saved, c := lost.path("backup"), map[string][]string{}, lost.client("")
	lost.ok("queue create dead")
	lost.ok("queue create orders --ordering key --partitions 3")
	for _, queue := range []string{"billing", "mail"} {
		lost.ok("queue create", queue, "--max-messages", "5000")
	}
	for _, queue := range []string{"billing", "mail", "orders"} {
		lost.ok("group create", queue, "g")
		lost.ok("group create", queue, "audit", "--dead-letter-queue", "dead")
		lost.ok("send", queue, "broken")
		lost.reject("default", queue)
		saved[queue] = lost.publish(c, queue, "saved", 30)
	}
	lost.ok("send mail later --delay 1h")
	lost.ok("schedule put mail nightly --every 24h --body tick")
	lost.ok("snapshot save --all", dir)

	// The applications of mail and orders are up before the operator. Only orders gets new messages.
	c = f.client("")
	mail := startApplication(t, c, "mail", client.QueueSpec{})
	orders := startApplication(t, c, "orders", client.QueueSpec{KeyOrder: true, Partitions: 2})
	stop := produce(t, c, "orders")

	planned := []string{"billing created", "dead created", "mail filled", "orders left-out"}
	rows, _ := f.outcomes(exitRefused, "queue outcome", "--dry-run", dir)
	require.Equal(t, planned, rows)
	require.Equal(t, []string{"mail", "orders"}, f.rows("queue", "queue list"))

	rows, notes := f.outcomes(exitRefused, "queue outcome", "", dir)
	require.Equal(t, planned, rows, notes)
	require.Regexp(t, "QUEUE_EXISTS_MISMATCH.*queue orders is left out.*--add", notes)
	require.Contains(t, notes, "queue mail keeps its options, which differ from the saved ones in max_messages")
	mail.await(t, saved["mail"])

	rows, notes = f.outcomes(exitOK, "queue outcome added", "--add", dir)
	require.Equal(t, []string{"billing unchanged 0", "dead unchanged 0", "mail unchanged 0", "orders added 62"}, rows,
		notes)
	require.Contains(t, notes, "orders has key order, and a key's saved messages come after the newer ones")
	require.Contains(t, notes, "group audit of orders is created only now")
	rows, _ = f.outcomes(exitOK, "outcome partitions", "--add", dir)
	require.Equal(t, []string{"unchanged 1", "unchanged 1", "unchanged 1", "unchanged 2"}, rows)

	handled := orders.await(t, saved["orders"], stop())
	for key := range 3 {
		for i := key + 3; i < 30; i += 3 {
			require.Less(t, slices.Index(handled, saved["orders"][i-3]), slices.Index(handled, saved["orders"][i]))
		}
	}
	mail.await(t, saved["mail"])
	require.Equal(t, []string{"billing", "dead", "mail", "orders"}, f.rows("queue", "queue list"))
	f.await(`(?s)"group": ?"g",.*"unfinished": ?1,`, "group list mail --json")
	require.ElementsMatch(t, []string{"audit 32 0", "g 1 1"}, f.rows("group unfinished dead", "group list mail"))
	require.Equal(t, []string{"nightly active"}, f.rows("schedule state", "schedule list mail"))
	q, err := c.DescribeQueue(t.Context(), "mail")
	require.NoError(t, err)
	require.Equal(t, "dead", groupOf(q, "audit").Config.DeadLetterQueue)
	exported, _ := f.ok("export")
	require.NotContains(t, exported, "tierq.restored")
}

func groupOf(q *tierqv1.Queue, name string) *tierqv1.Group {
	return q.Groups[slices.IndexFunc(q.Groups, func(g *tierqv1.Group) bool { return g.Name == name })]
}

// hookedClient calls after behind each call that changes something, and returns its error in place of the answer.
type hookedClient struct {
	*client.Client
	after func(call string) error
}

func (c hookedClient) ImportChunk(ctx context.Context,
	r *tierqv1.ImportChunkRequest) (*tierqv1.ImportChunkResponse, error) {
	res, err := c.Client.ImportChunk(ctx, r)
	return res, errors.Join(err, c.after("ImportChunk"))
}

func (c hookedClient) FinishRestore(ctx context.Context,
	r *tierqv1.FinishRestoreRequest) (*tierqv1.FinishRestoreResponse, error) {
	res, err := c.Client.FinishRestore(ctx, r)
	return res, errors.Join(err, c.after("FinishRestore"))
}

func (c hookedClient) StartMessageMove(ctx context.Context,
	r *tierqv1.StartMessageMoveRequest) (*tierqv1.MessageMove, error) {
	res, err := c.Client.StartMessageMove(ctx, r)
	return res, errors.Join(err, c.after("StartMessageMove"))
}

func (c hookedClient) SetLabels(ctx context.Context, queue string, labels map[string]string,
	version uint64) (*tierqv1.Queue, error) {
	res, err := c.Client.SetLabels(ctx, queue, labels, version)
	return res, errors.Join(err, c.after("SetLabels"))
}

// restoreWith restores a backup, and runs hook once, behind the first call of a kind.
func (f *tokenFleet) restoreWith(dir string, o backup.RestoreOptions, call string,
	hook func() error) ([]backup.Restored, error) {
	return fleetOf(hookedClient{f.client(""), func(made string) error {
		if made != call {
			return nil
		}
		call = ""
		return hook()
	}}).RestoreEach(f.t.Context(), dir, o)
}

func TestRestoreBesideLiveQueues(t *testing.T) { fleettest.Run(t, testRestoreBesideLiveQueues) }

func testRestoreBesideLiveQueues(t *testing.T) {
	f := openTokenFleet(t)
	dir, c, interrupted := f.path("backup"), f.client(""), errors.New("interrupted")
	f.ok("queue create orders --partitions 2")
	f.ok("group create orders g --lease 10m")
	saved := f.publish(c, "orders", "saved", 10)
	f.ok("snapshot save orders", dir)
	interrupt := func() error { return interrupted }
	requireNoTemporaryQueue := func(t *testing.T) {
		out, _ := f.in(t).ok("queue list")
		require.NotContains(t, out, "-saved-")
	}

	for _, call := range []string{"ImportChunk", "FinishRestore", "StartMessageMove", "SetLabels"} {
		t.Run("a fill is interrupted after "+call, func(t *testing.T) {
			f, name := f.in(t), strings.ToLower(call)
			app := startApplication(t, c, name, client.QueueSpec{})
			all, err := f.restoreWith(dir, backup.RestoreOptions{As: name}, call, interrupt)
			require.ErrorIs(t, err, interrupted)
			require.Equal(t, backup.Failed, all[0].Outcome)
			live := f.publish(c, name, "new", 3)
			f.ok("snapshot restore --as", name, dir)
			f.ok("snapshot restore --add --as", name, dir)
			f.await(`"unfinished": ?0`, "group list --json", name)
			app.await(t, saved, live)
			requireNoTemporaryQueue(t)
		})
	}
	t.Run("two restores at once", func(t *testing.T) {
		f := f.in(t)
		f.ok("queue create twice")
		o := backup.RestoreOptions{As: "twice", Confirm: func([]string) error {
			f.ok("snapshot restore --as twice", dir)
			return nil
		}}
		_, err := fleetOf(c).Restore(t.Context(), dir, o)
		require.NoError(t, err)
		require.Equal(t, []string{"g 10"}, f.rows("group unfinished", "group list twice"))
		requireNoTemporaryQueue(t)
	})
	t.Run("a worker starts during the restore", func(t *testing.T) {
		var app *application
		all, err := f.in(t).restoreWith(dir, backup.RestoreOptions{As: "late"}, "ImportChunk", func() error {
			app = startApplication(t, c, "late", client.QueueSpec{})
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, backup.Filled, all[0].Outcome)
		app.await(t, saved)
		require.Contains(t, f.in(t).refused("snapshot restore --abort --as late", dir), "no restore of this backup")
	})
	t.Run("abort", func(t *testing.T) {
		f := f.in(t)
		f.ok("queue create aborted")
		for _, call := range []string{"ImportChunk", "FinishRestore"} {
			_, err := f.restoreWith(dir, backup.RestoreOptions{As: "aborted"}, call, interrupt)
			require.ErrorIs(t, err, interrupted)
			f.ok("snapshot restore --abort --as aborted", dir)
			f.await("no restore of this backup", "snapshot restore --abort --as aborted", dir)
			requireNoTemporaryQueue(t)
		}
	})
	t.Run("paused", func(t *testing.T) {
		f := f.in(t)
		f.ok("queue create unused")
		f.ok("group create unused g")
		// The first partition is sent with the opposite flag.
		for name, paused := range map[string]bool{"changed-to-paused": false, "changed-to-running": true} {
			_, err := f.restoreWith(dir, backup.RestoreOptions{As: name, Paused: paused}, "ImportChunk", interrupt)
			require.ErrorIs(t, err, interrupted)
		}
		want := map[string]bool{"whole": true, "unused": true, "changed-to-paused": true, "changed-to-running": false}
		for _, name := range slices.Sorted(maps.Keys(want)) {
			f.ok(fmt.Sprintf("snapshot restore --as %s --paused=%v", name, want[name]), dir)
			q, err := c.DescribeQueue(t.Context(), name)
			require.NoError(t, err)
			for _, g := range append(q.Groups[0].Partitions, q.Groups[0]) {
				require.Equal(t, want[name], g.Config.Paused, name)
			}
		}
		app := startApplication(t, c, "whole", client.QueueSpec{})
		q, err := c.DescribeQueue(t.Context(), "whole")
		require.NoError(t, err)
		require.True(t, q.Groups[0].Config.Paused, "a worker's start resumes nothing")
		f.ok("group resume whole g")
		app.await(t, saved)
	})
	t.Run("paused, and saved without groups", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		for _, line := range []string{
			"queue create bare --mode log", "send bare one", "snapshot save bare " + dir,
			"queue create grouped", "group create grouped g", "snapshot restore --paused --as grouped " + dir,
		} {
			f.ok(line)
		}
		q, err := c.DescribeQueue(t.Context(), "grouped")
		require.NoError(t, err)
		require.True(t, q.Groups[0].Config.Paused)
		require.EqualValues(t, 1, q.Groups[0].Unfinished)
		_, notes := f.ok("snapshot restore --paused --as ungrouped", dir)
		require.Contains(t, notes, "ungrouped has no group to pause")
	})
	t.Run("dead letters in and before a dead-letter queue", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		f.ok("queue create failed --max-messages 1")
		f.ok("queue create jobs")
		f.ok("group create jobs g --dead-letter-queue failed")
		dead := f.publish(c, "jobs", "dead", 2)
		f.reject("default", "jobs")
		f.reject("default", "jobs")
		f.await(`"messages": ?1,`, "queue describe failed --json")
		for _, line := range []string{
			"snapshot save jobs failed " + dir, "queue delete jobs", "queue delete failed", "queue create failed",
			"queue create jobs",
		} {
			f.ok(line)
		}
		rows, notes := f.outcomes(exitOK, "queue outcome added", "", dir)
		require.ElementsMatch(t, []string{"failed filled 1", "jobs filled 1"}, rows, notes)
		f.await(`"messages": ?2,`, "queue describe failed --json")
		f.ok("dead redrive jobs --group g --all")
		startApplication(t, c, "jobs", client.QueueSpec{}).await(t, dead)
	})
	t.Run("messages that no group has", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		f.ok("tenant put acme --max-queues 3")
		for _, line := range []string{
			"queue create acme/log --mode log", "group create acme/log g", "send acme/log one",
			"receive acme/log g --ack",
			"queue create acme/filtered", "group create acme/filtered g --filter t=a", "send acme/filtered unmatched",
			"queue create acme/plain", "send acme/plain one", "snapshot save --all --tenant acme " + dir,
		} {
			f.ok(line)
		}
		for _, queue := range []string{"acme/filtered", "acme/log", "acme/plain"} {
			f.ok("queue delete", queue)
			f.ok("queue create", queue)
		}
		rows, notes := f.outcomes(exitOK, "queue outcome added", "", dir)
		require.Equal(t, []string{"filtered filled 0", "log filled 0", "plain filled 1"}, rows)
		require.Regexp(t, `the queue filtered-saved-\w+ stays with 1 unmatched message;`, notes)
		require.Regexp(t, `the queue log-saved-\w+ stays with 1 message kept for replay;`, notes)
		require.Len(t, f.rows("queue", "queue list --tenant acme"), 5)
		require.Contains(t, f.rows("tenant max_queues", "tenant list"), "acme 3")
	})
	t.Run("replace", func(t *testing.T) {
		f := f.in(t)
		f.publish(c, "orders", "new", 38)
		f.reject("default", "orders")
		const columns, loss = "outcome loss", "47 unfinished messages and 1 dead letter"
		const replaced = "replaced map[dead:1 finished:0 unfinished:47 unmatched:0]"
		_, notes := f.outcomes(exitOK, columns, "--add --dry-run", dir)
		require.Contains(t, notes, "orders is the very queue that was saved")
		rows, notes := f.outcomes(exitOK, columns, "--replace --dry-run", dir)
		require.Equal(t, []string{replaced}, rows)
		require.Contains(t, notes, loss)

		var shown strings.Builder
		terminal := &cli.App{In: strings.NewReader("n\n"), Out: &shown, Err: &shown, Interactive: true}
		require.Equal(t, exitRefused, execute(t.Context(), terminal,
			[]string{"snapshot", "restore", dir, "--replace", "--addr", f.api, "--token-file", f.path("operator")}))
		require.Regexp(t, loss+`.*\nGo on\?`, shown.String())
		require.Equal(t, []string{"47 1"}, f.rows("unfinished dead", "group list orders"))

		rows, notes = f.outcomes(exitOK, columns+" warnings", "--replace", dir)
		require.Contains(t, rows[0], replaced+" [--replace deletes "+loss)
		require.Contains(t, notes, "warning: --replace deletes "+loss)
		require.Equal(t, []string{"10 0"}, f.rows("unfinished dead", "group list orders"))
		rows, notes = f.outcomes(exitOK, columns, "--replace", dir)
		require.Equal(t, []string{"unchanged <nil>"}, rows)
		require.NotContains(t, notes, "deletes")
	})
}
