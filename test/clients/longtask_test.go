//go:build linux && clients

package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// recipe returns a block of the SQS guide's section on Celery and sqs-consumer, for the host at addr.
func recipe(t *testing.T, language, addr string) string {
	page, err := os.ReadFile("../../docs/use/sqs.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)## Celery and sqs-consumer.*?```" + language + "\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block, "the section has no block of %s", language)
	return strings.ReplaceAll(string(block[1]), "127.0.0.1:7188", addr)
}

// logged counts a line in the file to which the tasks write.
func (p place) logged(line string) int {
	text, _ := os.ReadFile(filepath.Join(p.dir, "log")) // The first task creates the file.
	return strings.Count(string(text), line+"\n")
}

// celeryTask takes at least 5 s, well above the short lease and its backoff,
// and goes on until it has started as often as expected.
const celeryTask = `
import pathlib, time

@app.task(name="slow")
def slow(name, starts):
    with open("log", "a") as log:
        log.write(name + "\n")
    time.sleep(5)
    while pathlib.Path("log").read_text().count(name) < starts:
        time.sleep(0.1)
`

// testCeleryLease runs the guide's settings on an existing queue with a short lease, and then the guide's command.
func testCeleryLease(t *testing.T, addr string) {
	p, python := madeUpPlace(t, addr), installed(t, "python/bin/python")
	settings := recipe(t, "py", addr)
	require.Contains(t, settings, `"sqs://`+addr+`"`)
	require.NoError(t, os.WriteFile(filepath.Join(p.dir, "recipe.py"), []byte(settings+celeryTask), 0o600))
	runBlock(t, addr, "sh", `tierq queue create celery; tierq group create celery '$default' --lease 1s`)
	s := sdk{newBridge(t, p, installed(t, "golang"), "v2"), t}
	q := queue{s, s.call("GetQueueUrl", fields{"QueueName": "celery"}).QueueURL}
	launch(t, "the worker", p.command(t, python, "-m", "celery", "--app=recipe", "worker", "--concurrency=2"))

	p.run(t, python, "-c", "import recipe; recipe.slow.delay('short lease', 2)")
	eventually(t, "the task starts again", func() bool { return p.logged("short lease") >= 2 })
	runBlock(t, addr, "sh", recipe(t, "bash", addr))
	q.awaitCounts("0", "0")

	p.run(t, python, "-c", "import recipe; recipe.slow.delay('long lease', 1)")
	eventually(t, "the task starts", func() bool { return p.logged("long lease") > 0 })
	q.awaitCounts("0", "0")
	require.Equal(t, 1, p.logged("long lease"))
}

// consumerHandler takes longer than the guide's visibility timeout.
const consumerHandler = `
import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

async function handleMessage(message) {
  appendFileSync("log", "start\n");
  return setTimeout(35_000, message);
}
`

// testConsumerHeartbeat runs two of the guide's consumers on one long job, with and without the heartbeat.
func testConsumerHeartbeat(t *testing.T, addr string) {
	start := func(name, settings string) (place, queue) {
		p := madeUpPlace(t, addr)
		s := sdk{newBridge(t, p, installed(t, "golang"), "v2"), t}
		url := s.call("CreateQueue", fields{"QueueName": name}).QueueURL
		s.call("SendMessage", fields{"QueueUrl": url, "MessageBody": "job"})
		p.env = append(p.env, "QUEUE_URL="+url)
		for range 2 {
			launch(t, name, p.command(t, "node", "--input-type=module", "--eval", settings+consumerHandler))
		}
		eventually(t, "the job starts", func() bool { return p.logged("start") > 0 })
		return p, queue{s, url}
	}
	settings := recipe(t, "javascript", addr)
	require.Contains(t, settings, "visibilityTimeout: 30,")
	with, q := start("with-heartbeat", settings)
	short := strings.NewReplacer("heartbeatInterval", "// heartbeatInterval", "Timeout: 30", "Timeout: 1")
	without, _ := start("without-heartbeat", short.Replace(settings))
	eventually(t, "the job starts again", func() bool { return without.logged("start") >= 2 })
	q.awaitCounts("0", "0")
	require.Equal(t, 1, with.logged("start"))
}
