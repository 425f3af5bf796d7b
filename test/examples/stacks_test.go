//go:build linux && examples

package examples

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	failingJob jobs.Kind[string] = "failing"
	// failingQueue is the variable that makes this test program the worker in Go.
	failingQueue = "FAILING_QUEUE"
)

// TestFailingWorker is the worker in Go of TestStacksInTheConsole; testdata has the others. Each fails a job at another
// line in each attempt.
func TestFailingWorker(t *testing.T) {
	queue := os.Getenv(failingQueue)
	if queue == "" {
		t.Skip("TestStacksInTheConsole runs this as a process")
	}
	o, err := client.OptionsFromEnv()
	require.NoError(t, err)
	route := failingJob.Handle(func(_ context.Context, job jobs.Job[string]) error {
		if job.Attempt == 1 {
			panic(errors.New("the first failure"))
		}
		panic(errors.New("the second failure"))
	})
	require.NoError(t, jobs.Worker{Queue: queue, Group: "workers", Routes: []jobs.Route{route}}.RunUntilSignal(o))
}

// lineOf returns the number of the last line of a source file that raises an error with this text.
func lineOf(t *testing.T, file, text string) int {
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	at := slices.IndexFunc(strings.Split(string(source), "\n"), func(line string) bool {
		return strings.Contains(line, `("`+text+`")`)
	})
	require.GreaterOrEqual(t, at, 0, "%s lacks %q", file, text)
	return at + 1
}

// TestStacksInTheConsole goes from the id in a real worker's log to the line of code that has failed in each attempt.
// That takes one search and no click, although the job has moved to a dead-letter queue.
func TestStacksInTheConsole(t *testing.T) {
	browser.Require(t)
	workers := map[string]*exec.Cmd{"go": exec.Command(os.Args[0], "-test.run=^TestFailingWorker$")}
	sources := map[string]string{"go": "stacks_test.go"}
	for _, l := range install(t) {
		sources[l.name] = "testdata/failing" + l.extension
		shell(t, ".", `cp "$FROM" "$TO"`, "FROM="+sources[l.name], "TO="+l.dir)
		workers[l.name] = l.command("failing")
	}
	f := rig.NewFleet(t, 2, 1)
	admin := f.Client(client.Options{})
	f.CreateQueue(admin, "dead", nil)
	for queue, cmd := range workers {
		f.CreateQueue(admin, queue, nil)
		f.CreateGroup(admin, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers",
			Config: &tierqv1.GroupConfig{MaxAttempts: 2, DeadLetterQueue: "dead"}})
		_, err := failingJob.Enqueue(t.Context(), jobs.Queue{Client: admin, Name: queue}, "payload")
		require.NoError(t, err)
		log, err := os.Create(filepath.Join(f.Dir, queue+".log"))
		require.NoError(t, err)
		cmd.Env = append(os.Environ(), "TIERQ_ADDR="+strings.Join(f.Addrs(), ","), failingQueue+"="+queue)
		cmd.Stdout, cmd.Stderr = log, log
		p, err := rig.Start(cmd)
		require.NoError(t, errors.Join(err, log.Close()))
		t.Cleanup(p.Kill)
	}

	b := browser.New(t, f.Host(1))
	b.Open("")
	for queue, source := range sources {
		var id string
		rig.Eventually(t, exampleWithin, "the worker in "+queue+" logs a job", func() error {
			log, err := os.ReadFile(filepath.Join(f.Dir, queue+".log"))
			if id = regexp.MustCompile(queue + `/\d+/\d+`).FindString(string(log)); id == "" {
				return errors.Join(err, fmt.Errorf("the log has %q", log))
			}
			return nil
		})
		b.Fill("header", "Find a queue or job id", id)
		b.Press(kb.Enter)
		b.See(".verdict", "has moved to dead/0/")
		b.SeeExactly("h1", "Job "+id)
		for i, text := range []string{"the first failure", "the second failure"} {
			place := fmt.Sprintf("%s:%d", filepath.Base(source), lineOf(t, source, text))
			if queue == "python" {
				place = strings.Replace(place, ":", `", line `, 1)
			}
			b.See(fmt.Sprintf(".attempts [aria-label='Stack of attempt %d']", i+1), text, place)
		}
	}
}
