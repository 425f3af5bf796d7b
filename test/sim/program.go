package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tierq/tierq/test/sim/internal/outcome"
)

// program is the built simulation.
type program struct {
	options
	root string // of the checkout
	path string
}

// result is a job that has run.
type result struct {
	job
	outcome.Outcome
	timeline []byte
	cpu      time.Duration
}

// runLimit ends a run with a loop that only computes. The program itself reports any other loop without a pause.
const runLimit = 10 * time.Minute

// scaleLimit is runLimit for the fleets of dozens of hosts.
const scaleLimit = 3 * time.Hour

// runAll runs jobs side by side, and passes the results to take, one at a time. It starts no further job once take
// has returned false.
func (p *program) runAll(ctx context.Context, jobs []job, take func(result) bool) {
	var mu sync.Mutex
	next := func(done *result) (j job, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil || done != nil && !take(*done) {
			jobs = nil
		}
		if ok = len(jobs) > 0; ok {
			j, jobs = jobs[0], jobs[1:]
		}
		return j, ok
	}
	var workers sync.WaitGroup
	for range p.jobs {
		workers.Go(func() {
			for j, ok := next(nil); ok; j, ok = next(new(p.runRepeatedly(ctx, j))) {
			}
		})
	}
	workers.Wait()
}

// runRepeatedly makes every second run verbose, which must not change the trace either.
func (p *program) runRepeatedly(ctx context.Context, j job) result {
	r := p.run(ctx, j, p.verbose)
	for i := 1; i < p.repeat && r.Failure == ""; i++ {
		again := p.run(ctx, j, p.verbose != (i%2 == 1))
		if r.cpu += again.cpu; again.Trace != r.Trace {
			r.Failure = fmt.Sprintf("run %d has the trace %016x, and the first %016x", i+1, again.Trace, r.Trace)
		}
	}
	if r.Failure != "" {
		name := strings.NewReplacer("-scenario ", "", " ", "", "/", "-").Replace(j.flags()) + ".log"
		if err := os.WriteFile(filepath.Join(p.dir, name), r.timeline, 0o600); err != nil {
			r.Failure += "; " + err.Error()
		}
	}
	return r
}

func (p *program) run(ctx context.Context, j job, verbose bool) result {
	limit := runLimit
	if strings.HasPrefix(j.scenario, "scale/") {
		limit = scaleLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, "-scenario", j.scenario, "-seed", fmt.Sprint(j.seed),
		"-at", fmt.Sprint(j.at), fmt.Sprint("-v=", verbose))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // It prints the stacks.
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=off", "TZ=UTC", plantVariable + "=" + j.plant}
	r := result{job: j}
	if p.cover {
		dir, collect, err := p.coverDir()
		if err != nil {
			r.Failure = err.Error()
			return r
		}
		defer collect()
		cmd.Env = append(cmd.Env, "GOCOVERDIR="+dir)
	}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	var last []byte
	r.timeline, last, _ = bytes.Cut(out, []byte("\n"+outcome.Prefix))
	if err == nil {
		err = json.Unmarshal(last, &r.Outcome)
	}
	if at := bytes.Index(out, []byte(outcome.Spin)); at >= 0 {
		r.Failure = firstLine(string(out[at:]))
	} else if err != nil {
		r.Failure = fmt.Sprintf("the program has no outcome: %v", err)
	}
	return r
}
