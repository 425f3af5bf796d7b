//go:build linux && examples

package examples

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// goSituation is the worker of TestSituations in Go; testdata has the others. With LISTEN, it is the application behind
// `tierq work --url` instead.
//
// A job's payload is the text "NAME ACTION". Each run prints "started NAME ATTEMPT ID IDEMPOTENCY_KEY", waits until the
// file GATE exists, works for 0.4 s, and prints "done NAME". It ignores cancellation. These actions add to that:
//
//	crash  kills the process 0.1 s after the gate
//	child  while the gate is shut, fails with a child process, which prints "child PID"
//	fail   while the gate is shut, fails at once
func goSituation() error {
	if address := os.Getenv("LISTEN"); address != "" {
		mux := http.NewServeMux()
		mux.HandleFunc("/jobs/", serveSituation) // A path without the final slash gets a redirect.
		return http.ListenAndServe(address, mux)
	}
	o, err := client.OptionsFromEnv()
	if err != nil {
		return err
	}
	route := jobs.Kind[string](os.Getenv("KIND")).Handle(func(_ context.Context, job jobs.Job[string]) error {
		return act(job.Payload, fmt.Sprint(job.Attempt), job.ID(), job.IdempotencyKey())
	})
	return jobs.Worker{
		Queue: os.Getenv("QUEUE"), Group: "workers", Routes: []jobs.Route{route}, Timeout: millisOf("TIME_LIMIT_MS"),
		UnknownKindDelay: time.Second / 2, UnknownKindTimeout: millisOf("UNKNOWN_KIND_MS"),
		Consume: client.ConsumeOptions{Concurrency: 16, KeyBatches: true},
	}.RunUntilSignal(o)
}

func millisOf(variable string) time.Duration {
	ms, _ := strconv.Atoi(os.Getenv(variable))
	return time.Duration(ms) * time.Millisecond
}

func serveSituation(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if recovered := recover(); recovered != nil {
			http.Error(w, fmt.Sprint("looking for the account\n", recovered), http.StatusInternalServerError)
		}
	}()
	var payload string
	err := json.NewDecoder(r.Body).Decode(&payload)
	if h := r.Header; err == nil {
		err = act(payload, h.Get("Tierq-Job-Attempt"), h.Get("Tierq-Job-Id"), h.Get("Tierq-Job-Idempotency-Key"))
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func act(payload, attempt, id, idempotencyKey string) error {
	name, action, _ := strings.Cut(payload, " ")
	fmt.Println("started", name, attempt, id, idempotencyKey)
	shut := func() bool {
		_, err := os.Stat(os.Getenv("GATE"))
		return err != nil
	}
	if action == "child" && shut() {
		child := exec.Command("sh", "-c", "echo child $$; exec sleep 600")
		child.Stdout = os.Stdout
		return child.Run()
	}
	if action == "fail" && shut() {
		panic("no such account") // the failing line
	}
	for shut() {
		<-time.After(50 * time.Millisecond)
	}
	if action == "crash" {
		<-time.After(100 * time.Millisecond)
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	<-time.After(400 * time.Millisecond)
	fmt.Println("done", name)
	return nil
}
