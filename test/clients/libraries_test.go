//go:build linux && clients

package clients

import (
	"bufio"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// testCelery runs a worker with two child processes, which must run each task once.
func testCelery(t *testing.T, p place) {
	const tasks = 100
	python := installed(t, "python/bin/python")
	p.run(t, python, "tasks.py", strconv.Itoa(tasks))
	worker := p.command(t, python, "-m", "celery", "--quiet", "--app=tasks", "worker", "--concurrency=2")
	out, err := worker.StdoutPipe()
	require.NoError(t, err)
	launch(t, "the worker", worker)
	var want, got []string
	for lines := bufio.NewScanner(out); len(got) < tasks && lines.Scan(); {
		want, got = append(want, strconv.Itoa(len(want))), append(got, lines.Text())
	}
	require.Len(t, got, tasks)
	require.ElementsMatch(t, want, got)

	s := sdk{newBridge(t, p, installed(t, "golang"), "v2"), t}
	queue{s, s.call("GetQueueUrl", fields{"QueueName": "celery"}).QueueURL}.awaitCounts("0", "0")
}

// TestWithoutTokens runs the programs that use made-up credentials.
func TestWithoutTokens(t *testing.T) {
	t.Parallel()
	f := newFleet(t, withoutTokens)
	t.Run("gocloud", func(t *testing.T) {
		t.Parallel()
		// With -record the tests call the endpoint, and do not replay answers of AWS. This test makes a client for SNS
		// but never calls it, and that client has our endpoint too.
		out := madeUpPlace(t, f.Hosts[1].API).run(t,
			installed(t, "gocloud.test"), "-test.run=^TestConformanceSQSTopic$", "-test.v", "-record")
		require.Equal(t, 15, strings.Count(out, "--- PASS: TestConformanceSQSTopic/"), out)
	})
	t.Run("celery lease", func(t *testing.T) {
		t.Parallel()
		testCeleryLease(t, f.Hosts[2].API)
	})
	t.Run("sqs-consumer heartbeat", func(t *testing.T) {
		t.Parallel()
		testConsumerHeartbeat(t, f.Hosts[2].API)
	})
	t.Run("manual", func(t *testing.T) {
		t.Parallel()
		testManual(t, f.Hosts[0].API)
	})
}
