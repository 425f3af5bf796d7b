//go:build linux && examples

package examples

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// drillProgram returns the command of a language's producer or worker.
type drillProgram func(role, queue string) *exec.Cmd

func drillPrograms(languages []language) map[string]drillProgram {
	programs := map[string]drillProgram{
		"go": func(role, queue string) *exec.Cmd { return exec.Command(os.Args[0], "drill", role, queue) },
	}
	for _, l := range languages {
		programs[l.name] = func(role, queue string) *exec.Cmd { return l.command("drill", role, queue) }
	}
	return programs
}

const drillJob jobs.Kind[string] = "drill"

// goDrill is the drill's program in Go; testdata has the others. A job's payload is the text "NAME SECONDS KEY".
//
// The role produce enqueues each line of its input, and prints "confirmed NAME". The role work prints "started NAME"
// and "done NAME". While the folder DRILL_LIMITS has a file KEY, it prints "held NAME" and holds the key instead.
func goDrill(role, queue string) error {
	o, err := client.OptionsFromEnv()
	if err != nil {
		return err
	}
	if role == "work" {
		route := drillJob.Handle(func(ctx context.Context, job jobs.Job[string]) error {
			say := func(event, job string) { fmt.Println(event, job) }
			return runJob(ctx, job.Payload, os.Getenv("DRILL_LIMITS"), say)
		})
		return jobs.Worker{Queue: queue, Group: "workers", Routes: []jobs.Route{route}, Timeout: 10 * time.Minute,
			Consume: client.ConsumeOptions{Concurrency: places}}.RunUntilSignal(o)
	}
	c, err := client.New(o)
	if err != nil {
		return err
	}
	var calls errgroup.Group
	for lines, q := bufio.NewScanner(os.Stdin), (jobs.Queue{Client: c, Name: queue}); lines.Scan(); {
		line, words := lines.Text(), strings.Fields(lines.Text())
		calls.Go(func() error {
			_, err := drillJob.EnqueueWith(context.Background(), q, line, jobs.Options{Key: words[2]})
			if err == nil {
				fmt.Println("confirmed", words[0])
			}
			return err
		})
	}
	return calls.Wait()
}

var errLimited = &client.Hold{Delay: time.Second, Scope: client.ScopeKey}

func runJob(ctx context.Context, payload, limits string, say func(event, job string)) error {
	var name, key string
	var seconds float64
	if _, err := fmt.Sscan(payload, &name, &seconds, &key); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(limits, key)); err == nil {
		say("held", name)
		return errLimited
	}
	say("started", name)
	select {
	case <-time.After(time.Duration(seconds * float64(time.Second))):
		say("done", name)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// application runs the jobs that `tierq work --url` posts.
func application(limits string, out *transcript) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var payload string
		err := json.NewDecoder(r.Body).Decode(&payload)
		if err == nil {
			err = runJob(r.Context(), payload, limits, out.add)
		}
		if errors.Is(err, errLimited) {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}
