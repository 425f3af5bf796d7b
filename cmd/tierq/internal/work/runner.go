// Package work is the core of `tierq work`. A [Runner] consumes a group, and hands each job to a [Target]: a [Command]
// or an [Endpoint]. Leases, failover and key order are those of client.Consume. No message chooses the target.
//
// A runner receives only while its target is up. To pause, it stops its call of Consume, which then waits for its
// running jobs and extends their leases. To resume, it starts another call beside that one, so a long job delays no
// other job. All calls share one limit of concurrency.
package work

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/metrics"
)

// MaxConcurrency bounds Runner.Concurrency.
const MaxConcurrency = 1000

const (
	// signalGrace is how long a failed job waits for a stop, because the application may have got its signal first.
	signalGrace = 250 * time.Millisecond
	// resultGrace is how long a job goes on after its lease is lost. A runner that was frozen learns of that loss and
	// of the job's success at the same time, and the success must win.
	resultGrace = 250 * time.Millisecond
	// settleGrace is how long a runner waits for the hosts after it has ended its last jobs.
	settleGrace = 2500 * time.Millisecond
	// The time between two probes grows from minPause to maxPause.
	minPause, maxPause = 100 * time.Millisecond, time.Second
	// maxTrialPause replaces maxPause while probes pass, because the refused jobs may then be at fault themselves.
	maxTrialPause = 250 * time.Millisecond
)

// Runner says what to consume and how. Every field but Group, Drain and Abort must be set.
type Runner struct {
	Queue, Group, Consumer string
	Target                 Target
	Concurrency            int
	JobTimeout             time.Duration
	// Drain is how long running jobs may go on after a stop. Closing Abort ends that time early.
	Drain   time.Duration
	Abort   <-chan struct{}
	Log     *slog.Logger
	Metrics *metrics.Worker
}

// run is one call of Runner.Run.
type run struct {
	Runner
	client    *client.Client
	serving   context.Context // ends at a stop
	stop      context.CancelCauseFunc
	jobs      context.Context // ends after the drain
	places    chan struct{}   // one element for each running job
	consumers sync.WaitGroup
	answered  atomic.Bool               // the target has taken a job since the last pause
	proven    atomic.Bool               // the target has finished or rejected a job, so its set-up is right
	lastCut   atomic.Pointer[time.Time] // when a job's connection last broke
}

// Run works until ctx ends, then drains and returns nil. It waits for a fleet or a target that is down. It returns an
// error if the fleet refuses the consumer for good, or if a command cannot be started. The caller must then close c,
// which ends the settles that no host has answered.
func (o Runner) Run(ctx context.Context, c *client.Client) error {
	jobs, interrupt := context.WithCancel(context.WithoutCancel(ctx))
	defer interrupt()
	r := &run{Runner: o, client: c, jobs: jobs, places: make(chan struct{}, o.Concurrency)}
	r.serving, r.stop = context.WithCancelCause(ctx)
	defer r.stop(nil)
	r.serve()
	r.drain(interrupt)
	if cause := context.Cause(r.serving); !errors.Is(cause, context.Cause(ctx)) {
		return cause
	}
	return nil
}

// serve consumes while the target is up, and probes while the target is down, until the stop.
func (r *run) serve() {
	var downSince, warned time.Time
	for r.serving.Err() == nil {
		down, longest := r.Target.probe(r.serving), maxPause
		if down == nil {
			down, longest = r.consume(), maxTrialPause
		}
		if r.serving.Err() != nil {
			return
		}
		if r.answered.Swap(false) || downSince.IsZero() {
			downSince, warned = time.Now(), time.Time{}
		}
		if time.Since(warned) >= time.Minute {
			warned = time.Now()
			r.Log.Warn("the application is unavailable, so jobs wait in the queue", "error", down)
		}
		sleep(r.serving, min(max(time.Since(downSince)/20, minPause), longest))
	}
}

// consume receives until a pause or the stop, and returns the cause. It does not wait for the running jobs.
func (r *run) consume() error {
	receiving, pause := context.WithCancelCause(r.serving)
	handle := r.Metrics.Wrap(func(ctx context.Context, d *client.Delivery) error { return r.handle(ctx, d, pause) })
	options := client.ConsumeOptions{
		Consumer: r.Consumer, Concurrency: r.Concurrency, OnSettled: r.Metrics.OnSettled,
		MaxInFlight: r.Concurrency, MaxInFlightBytes: r.Concurrency * client.MaxBodyBytes,
		DrainTimeout: r.JobTimeout + time.Minute, // A pause interrupts no job.
	}
	r.consumers.Go(func() {
		if err := r.client.Consume(receiving, r.Queue, r.Group, r.admit(receiving, handle), options); err != nil {
			r.stop(err)
		}
	})
	<-receiving.Done()
	return context.Cause(receiving)
}

// admit runs next in a free place, with a context that ends after the drain, or soon after the lease is lost.
func (r *run) admit(receiving context.Context, next client.Handler) client.Handler {
	return func(ctx context.Context, d *client.Delivery) error {
		select {
		case r.places <- struct{}{}:
			defer func() { <-r.places }()
		case <-receiving.Done():
		case <-ctx.Done():
		}
		if receiving.Err() != nil || ctx.Err() != nil {
			return client.ErrRelease
		}
		running, cancel := context.WithCancel(r.jobs)
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(resultGrace, cancel) })()
		return next(running, d)
	}
}

// handle runs one job, and returns the error that settles the job.
func (r *run) handle(ctx context.Context, d *client.Delivery, pause context.CancelCauseFunc) error {
	late := fmt.Errorf("the time limit of %s has passed", r.JobTimeout)
	limited, cancel := context.WithTimeoutCause(ctx, r.JobTimeout, late)
	defer cancel()
	result := r.Target.run(limited, d)
	if result != nil && ctx.Err() != nil { // The lease is lost, or the drain has ended.
		return client.ErrRelease
	}
	switch e := result.(type) {
	case *startError:
		r.stop(e)
		return client.ErrRelease
	case *downError:
		return putOff(e, pause)
	case *failure:
		if e.advice != "" && !r.proven.Load() {
			wrong := fmt.Errorf("%s, and no job has succeeded yet: %s", e.what, e.advice)
			return putOff(&downError{wrong, downDelay(d)}, pause)
		}
		return r.failed(d, e, pause)
	case *rejection:
		r.proven.Store(true)
		r.Log.Warn("a job was rejected", "job", d.ID(), "attempt", d.Attempt)
		result = client.WithDetail(&client.Reject{Reason: e.reason}, e.detail)
	case nil:
		r.proven.Store(true)
	}
	if !r.answered.Swap(true) {
		r.Log.Info("the application is taking jobs")
	}
	return result
}

// putOff pauses the runner, and returns the error for a job that the target has not taken.
func putOff(down *downError, pause context.CancelCauseFunc) error {
	pause(down)
	return &client.Unhandled{Reason: "the target is down: " + down.Error(), Delay: down.delay}
}

// failed settles a failure. If the application has crashed, any of the jobs in flight may be the cause. Their leases
// then run out, so that the hosts find the culprit as they do after a worker's crash.
func (r *run) failed(d *client.Delivery, f *failure, pause context.CancelCauseFunc) error {
	began := time.Now()
	var cutBefore *time.Time
	if f.cut {
		cutBefore = r.lastCut.Swap(&began)
	}
	down := r.Target.probe(r.serving)
	if down != nil {
		pause(down)
	}
	sleep(r.serving, signalGrace-time.Since(began))
	// A port may stay open through a crash, as under a supervisor of several processes. Connections that break together
	// show that crash.
	together := f.cut && (r.lastCut.Load() != &began || cutBefore != nil && began.Sub(*cutBefore) < signalGrace)
	switch {
	case r.serving.Err() != nil:
		return client.ErrRelease
	case down != nil || together:
		r.Log.Warn("a job was lost with the application", "job", d.ID(), "attempt", d.Attempt, "error", f.what)
		return client.ErrAbandon
	}
	r.Log.Warn("a job has failed", "job", d.ID(), "attempt", d.Attempt, "error", f.what)
	return client.WithDetail(f, f.detail)
}

// drain waits until all jobs are settled, and interrupts the jobs that take too long.
func (r *run) drain(interrupt func()) {
	if n := len(r.places); n > 0 {
		r.Log.Info("stopping after the running jobs", "jobs", n, "drain", r.Drain)
	}
	settled := make(chan struct{})
	go func() {
		r.consumers.Wait()
		close(settled)
	}()
	select {
	case <-settled:
		return
	case <-r.Abort:
	case <-time.After(r.Drain):
	}
	interrupt()
	select {
	case <-settled:
	case <-time.After(killGrace + settleGrace):
		r.Log.Warn("the hosts have not answered, so unsettled jobs are redelivered when their leases expire")
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
