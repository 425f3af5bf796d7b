//go:build linux

package fault

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

var (
	steadyFlag = flag.Duration("steady", 0, "run TestSteady for so long; needs root")
	turnsFlag  = flag.Float64("steady-turns", 10, "how often a disk's size passes through TestSteady in 30 minutes")
)

const (
	steadyDiskBytes = 3 << 30
	sampleEvery     = 2 * time.Second
	restartEvery    = 10 * time.Second
	// steadyPatience bounds a call that may meet several restarts, and each wait at the end of a run.
	steadyPatience = 2 * readyWithin
	// spareGoroutines may stay after a run, for the connections that the hosts open to each other at first
	// use. A run deletes more replicas than that.
	spareGoroutines = 40
)

// refusalsForRoom must never be answered in a steady run.
var refusalsForRoom = []code.Code{
	code.QueueFull, code.QuotaExceeded, code.StorageHighWatermark, code.LimitReached, code.RateLimited,
	code.ConsumerLimit, code.MaxWaitingPulls, code.NoPlacement,
}

// pace is the load of a steady run.
type pace struct {
	largeBytes float64       // a second, in large messages
	messages   float64       // a second, in the busiest queue; the other queues get fixed shares of that
	lives      float64       // short-lived tenants a second, and as many groups
	lease      time.Duration // of the groups
	long       time.Duration // the longest delay, and a long lease
}

// TestSteady holds a fleet under an even load, and fails if a figure of a host keeps growing.
//
// A restart hides what a process has leaked. Host 1 and the witness therefore restart only in the first third, which
// is not judged, and after the last. Host 2 restarts at the same moments of each third.
func TestSteady(t *testing.T) {
	if *steadyFlag == 0 {
		t.Skip("takes half an hour and mounts file systems: run make steady")
	}
	require.Zero(t, os.Geteuid(), "mounts file systems: run as root")
	f := layFleet(t, 2, 1)
	for _, h := range f.hosts {
		mountSmall(t, h.dir, steadyDiskBytes)
	}
	bytesPerSecond := *turnsFlag * steadyDiskBytes / (30 * time.Minute).Seconds()
	s := newSteady(f, "", pace{
		largeBytes: bytesPerSecond, messages: 500, lives: 1.25, lease: 5 * time.Second, long: 20 * time.Second,
	})
	early := []time.Duration{s.restart(f.host(1), true), s.restart(f.host(3), true)}

	var all figures
	var restarts [3][]time.Duration // by third
	began := time.Now()
	rounds := max(int(*steadyFlag/3/restartEvery), 2) // of a third
	for i := 0; i < 3*rounds && s.running.Err() == nil; i++ {
		third, from := i/rounds, began.Add(time.Duration(i)*restartEvery)
		s.sampleUntil(from.Add(restartEvery/2), &all, third)
		restart := s.restart(f.host(2), i%rounds%2 == 0)
		restarts[third] = append(restarts[third], restart)
		all.add("restart, s", 2, third, restart.Seconds())
		s.sampleUntil(from.Add(restartEvery), &all, third)
		if i%rounds == rounds-1 {
			s.keepHeaps(fmt.Sprint("third-", third+1))
		}
	}
	took := time.Since(began)
	t.Logf("means over %v:\n%v", took.Round(time.Second), all)
	t.Logf("host 2's restarts, after kill -9 and SIGTERM in turn:\n%v\n%v\n%v", restarts[0], restarts[1], restarts[2])
	if err := all.judge(); err != nil && s.running.Err() == nil {
		t.Error(err)
	}
	passed := s.finish()
	s.keepHeaps("end")
	for i, h := range []*host{f.host(1), f.host(3)} {
		t.Logf("host %d restarts in %v at the beginning, and in %v at the end", h.id, early[i], s.restart(h, true))
	}
	require.GreaterOrEqual(t, float64(passed), bytesPerSecond*took.Seconds(), "the fleet has not kept the pace")
}

// TestSteadyBriefly has the load of TestSteady for some seconds. Growth over so short a time is chance, so the test
// only demands that nothing is lost or refused, and that everything is given back in the end.
func TestSteadyBriefly(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	f := layFleet(t, 2, 1)
	s := newSteady(f, "catch_up: {log_entries: 200}\nanti_entropy: {interval: 2s}\n", pace{
		largeBytes: 2 << 20, messages: 400, lives: 4, lease: 4 * time.Second, long: 4 * time.Second,
	})
	for i, kill := range []bool{true, false} {
		eventually(t, steadyPatience, "tenants come and go", func() error {
			if s.lived.Load() < uint64(15*(i+1)) && s.running.Err() == nil {
				return errNotYet
			}
			return nil
		})
		s.look(f.host(2)) // before its counters of refusals begin anew
		s.restart(f.host(2), kill)
	}
	s.finish()
}

// steady is one run.
type steady struct {
	*fleet
	pace
	seed     uint64
	operator *client.Client
	clients  []*client.Client // one for each tenant that stays
	sqs      sqsUser
	base     []reading // of the empty hosts
	tallies  []*tally
	lived    atomic.Uint64 // short-lived tenants so far

	// The load ends before the consumers do. The first failure ends both.
	running, loading    context.Context
	stop, stopLoad      context.CancelFunc
	consumers, creators sync.WaitGroup
}

// newSteady starts the hosts with some more keys in their files, and then the load.
func newSteady(f *fleet, keys string, p pace) *steady {
	s := &steady{fleet: f, pace: p, seed: newRand(f.t).Uint64()}
	s.running, s.stop = context.WithCancel(context.Background())
	s.loading, s.stopLoad = context.WithCancel(s.running)
	for _, h := range f.hosts {
		require.NoError(f.t, os.WriteFile(h.config, []byte(keys+f.yaml(h)), 0o600))
		h.start()
	}
	f.awaitReady()
	s.operator = f.client(s.options(""))
	s.sqs = sqsUser{fleet: f, native: s.operator, turn: new(atomic.Uint64)}
	for _, h := range f.full() {
		s.sqs.callers = append(s.sqs.callers, newJSONCaller(f.t, h.api, 16))
	}
	team := f.client(s.options(steadyTenant))
	s.clients = append(s.clients, s.operator, team)
	f.t.Cleanup(s.halt) // before the clients close

	// The first queue makes the hosts open the connections that they keep.
	s.sqs.create("first", nil)
	f.awaitTwoCopies("first")
	require.NoError(f.t, s.operator.DeleteQueue(f.t.Context(), "first"))
	for _, h := range f.hosts {
		s.base = append(s.base, s.awaitBare(h, func(reading) error { return nil }))
	}
	s.startLoad(team)
	s.startChurn()
	return s
}

func (s *steady) options(tenant string) client.Options {
	return client.Options{
		Addrs: s.addrs(), Tenant: tenant, PublishTimeout: steadyPatience, ReconnectCap: time.Second,
		Logger: zap.NewNop(),
		OnPublishRefused: func(queue string, err *code.Error) {
			if code.Is(err, refusalsForRoom...) {
				s.check("publish to "+queue, err)
			}
		},
	}
}

// withClient gives use a client of its own, which is a new producer with new connections.
func (s *steady) withClient(tenant string, use func(*client.Client) error) error {
	c, err := client.New(s.options(tenant))
	if err != nil {
		return err
	}
	return errors.Join(use(c), c.Close(s.running))
}

// check fails the test and ends the run at the first error. Any goroutine of the run may call it.
func (s *steady) check(what string, err error) {
	if err != nil && s.running.Err() == nil {
		s.stop()
		s.t.Errorf("%s: %v", what, err)
	}
}

// repeat has some goroutines do something so many times a second until the load ends. They make up for a pause.
func (s *steady) repeat(what string, goroutines int, perSecond float64, do func(n uint64) error) {
	began, count := time.Now(), new(atomic.Uint64)
	for range goroutines {
		s.creators.Go(func() {
			for s.loading.Err() == nil {
				n := count.Add(1) - 1
				select {
				case <-time.After(time.Until(began.Add(time.Duration(float64(n) / perSecond * float64(time.Second))))):
					s.check(fmt.Sprintf("%s (%d)", what, n), do(n))
				case <-s.loading.Done():
				}
			}
		})
	}
}

// serve does something again and again until the consumers end.
func (s *steady) serve(what string, every time.Duration, do func() error) {
	s.consumers.Go(func() {
		for tick := time.Tick(every); s.running.Err() == nil; <-tick {
			s.check(what, s.steps(func(context.Context) error { return do() }))
		}
	})
}

func (s *steady) halt() {
	s.stop()
	s.creators.Wait()
	s.consumers.Wait()
}

// restart ends a host by kill -9 or SIGTERM, and returns the time from its next start until it is ready.
func (s *steady) restart(h *host, kill bool) time.Duration {
	if kill {
		h.kill()
	} else {
		h.stop()
	}
	began := time.Now()
	h.start()
	eventually(s.t, readyWithin, fmt.Sprintf("host %d is ready", h.id), h.ready)
	return time.Since(began).Round(time.Millisecond)
}

// sampleUntil samples each host at least once, and leaves out the samples for which a slow machine has no time.
func (s *steady) sampleUntil(end time.Time, all *figures, third int) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for again := true; again; again = time.Now().Before(end) {
		for _, h := range s.hosts {
			_, _ = h.heap() // so that the heap's figures are those of live objects
			s.look(h).addTo(all, h.id, third)
		}
		select {
		case <-tick.C:
		case <-time.After(time.Until(end)):
		}
	}
}

// look reads a host's figures, and fails the test if the host has refused something.
func (s *steady) look(h *host) (r reading) {
	eventually(s.t, readyWithin, "a host shows its figures", func() (err error) { r, err = h.read(); return err })
	s.check(fmt.Sprint("host ", h.id), r.refusals())
	return r
}

// keepHeaps writes heap profiles beside the logs, where a failed run keeps them for `go tool pprof -diff_base`.
func (s *steady) keepHeaps(name string) {
	for _, h := range s.hosts {
		profile, err := h.heap()
		if err = errors.Join(err, os.WriteFile(h.log+".heap-"+name, profile, 0o600)); err != nil {
			s.t.Logf("host %d's heap profile is not kept: %v", h.id, err)
		}
	}
}

// finish ends the load, and waits until each message has ended. It then deletes all queues and tenants, and waits until
// the hosts are as they were before. It returns the bytes that have passed.
func (s *steady) finish() (passed uint64) {
	s.stopLoad()
	s.creators.Wait()
	if s.running.Err() != nil {
		s.t.FailNow()
	}
	for _, a := range s.tallies {
		eventually(s.t, steadyPatience, "nothing is lost", a.settled)
		ended, doubly, bytes := a.totals()
		s.t.Logf("%-8s %9d messages, %8.1f MiB, %d came twice", a.name, ended, float64(bytes)/(1<<20), doubly)
		require.NotZero(s.t, ended, a.name)
		passed += bytes
	}
	s.t.Logf("%.1f GiB have passed, and %d tenants have come and gone", float64(passed)/(1<<30), s.lived.Load())
	s.awaitEmpty()
	for _, h := range s.hosts {
		s.look(h)
	}
	s.halt()
	s.deleteAll()
	for i, h := range s.hosts {
		s.awaitBare(h, func(r reading) error {
			if base := s.base[i].goroutines(); r.goroutines() > base+spareGoroutines {
				return fmt.Errorf("%.0f goroutines run, and %.0f ran before the load", r.goroutines(), base)
			}
			return nil
		})
	}
	return passed
}

// awaitEmpty waits until the work queues store nothing.
func (s *steady) awaitEmpty() {
	for _, h := range s.full() {
		eventually(s.t, steadyPatience, fmt.Sprintf("host %d has removed what is finished", h.id), func() error {
			r, err := h.read()
			return errors.Join(err, r.stored("log"))
		})
	}
}

// deleteAll also closes the connections of the clients.
func (s *steady) deleteAll() {
	ctx := s.t.Context()
	for _, c := range s.clients {
		queues, err := c.ListQueues(ctx, "")
		require.NoError(s.t, err)
		for _, q := range queues {
			eventually(s.t, steadyPatience, "delete "+q.Name, func() error { return gone(c.DeleteQueue(ctx, q.Name)) })
		}
	}
	require.NoError(s.t, s.operator.DeleteTenant(ctx, steadyTenant))
	for _, c := range s.clients {
		require.NoError(s.t, c.Close(ctx))
	}
	for _, c := range s.sqs.callers {
		c.http.Transport.(*http.Transport).CloseIdleConnections()
	}
}

// awaitBare waits until a host shows nothing of any queue or tenant, and passes a further check.
func (s *steady) awaitBare(h *host, further func(reading) error) (r reading) {
	eventually(s.t, steadyPatience, fmt.Sprintf("host %d has given everything back", h.id), func() (err error) {
		if r, err = h.read(); err != nil {
			return err
		}
		return errors.Join(r.leftovers(), further(r))
	})
	return r
}
