//go:build linux

package measure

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
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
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
	steadyPatience = 2 * rig.ReadyWithin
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
// is not judged, and after the last. Host 2 restarts at the same moments of each third. Its restarts are counted in
// yardsticks of the same moments, because a shared machine's speed moves by more than the bound.
//
// The run fails if a message is lost, a call is refused for lack of space, or the fleet falls behind. On a slow
// machine, add STEADY_TURNS=8. The run also fails if a figure's mean over the last third exceeds 1.2 times its mean
// over the middle third. Restart times are first corrected for the machine's current speed, and the catalog's size
// excludes the bounded ids of recent creates.
//
// The run creates and deletes thousands of tenants, queues and groups. Host 2 restarts every 10 s, by kill -9 and
// SIGTERM in turn.
func TestSteady(t *testing.T) {
	if *steadyFlag == 0 {
		t.Skip("takes half an hour and mounts file systems: run `make measure NAME=steady`")
	}
	require.Zero(t, os.Geteuid(), "mounts file systems: run as root")
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Hosts {
		h.MountSmall(steadyDiskBytes)
	}
	bytesPerSecond := *turnsFlag * steadyDiskBytes / (30 * time.Minute).Seconds()
	s := newSteady(f, "", pace{
		largeBytes: bytesPerSecond, messages: 500, lives: 1.25, lease: 5 * time.Second, long: 20 * time.Second,
	})
	early := []time.Duration{s.restart(f.Host(1), true), s.restart(f.Host(3), true)}

	var all figures
	var restarts, yardsticks [3][]time.Duration // by third
	began := time.Now()
	work := s.workSoFar()
	rounds := max(int(*steadyFlag/3/restartEvery), 2) // of a third
	for i := 0; i < 3*rounds && s.running.Err() == nil; i++ {
		third, from := i/rounds, began.Add(time.Duration(i)*restartEvery)
		before := s.sampleUntil(from.Add(restartEvery/2), &all, third)
		restart := s.restart(f.Host(2), i%rounds%2 == 0)
		after := s.sampleUntil(from.Add(restartEvery), &all, third)
		yard := mean(append(before, after...)).Round(100 * time.Microsecond)
		restarts[third], yardsticks[third] = append(restarts[third], restart), append(yardsticks[third], yard)
		all.add("restart, yardsticks", 2, third, float64(restart)/float64(yard))
		if i%rounds == rounds-1 {
			s.keepHeaps(fmt.Sprint("third-", third+1))
			work = s.logWork(third, work)
		}
	}
	took := time.Since(began)
	t.Logf("means over %v:\n%v", took.Round(time.Second), all)
	for third := 0; third < 3 && len(restarts[third]) > 0; third++ {
		t.Logf("third %d: host 2 restarts in %v, after kill -9 and SIGTERM in turn: %v\nthe yardstick takes %v: %v",
			third+1, mean(restarts[third]), restarts[third], mean(yardsticks[third]), yardsticks[third])
	}
	if err := all.judge(); err != nil && s.running.Err() == nil {
		t.Error(err)
	}
	passed := s.finish()
	if rig.Flags.Cooling {
		s.requireWakes(took)
	}
	s.keepHeaps("end")
	for i, h := range []*rig.Host{f.Host(1), f.Host(3)} {
		t.Logf("host %d restarts in %v at the beginning, and in %v at the end", h.ID, early[i], s.restart(h, true))
	}
	require.GreaterOrEqual(t, float64(passed), bytesPerSecond*took.Seconds(),
		"the fleet has not kept the pace; if it was as slow in the first third, give this machine fewer STEADY_TURNS")
}

// steadyWork is what a run has done until some time.
type steadyWork struct {
	at    time.Time
	bytes uint64 // published
	ticks int64  // of host 1's CPU
}

func (s *steady) workSoFar() steadyWork {
	w := steadyWork{at: time.Now(), ticks: s.Host(1).CPUTicks()}
	for _, a := range s.tallies {
		_, _, bytes := a.totals()
		w.bytes += bytes
	}
	return w
}

// logWork shows whether a fleet gets slower with age, or was too slow from the start.
func (s *steady) logWork(third int, before steadyWork) steadyWork {
	now := s.workSoFar()
	seconds := now.at.Sub(before.at).Seconds()
	s.T.Logf("third %d: %.1f MiB/s were published, and host 1 used %.0f %% of a core",
		third+1, float64(now.bytes-before.bytes)/(1<<20)/seconds, float64(now.ticks-before.ticks)/seconds)
	return now
}

// TestSteadyBriefly has the load of TestSteady for some seconds. Growth over so short a time is chance, so the test
// only demands that nothing is lost or refused, and that everything is given back in the end.
func TestSteadyBriefly(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	s := newSteady(f, "catch_up: {log_entries: 200}\nanti_entropy: {interval: 2s}\n", pace{
		largeBytes: 2 << 20, messages: 400, lives: 4, lease: 4 * time.Second, long: 4 * time.Second,
	})
	for i, kill := range []bool{true, false} {
		rig.Eventually(t, steadyPatience, "tenants come and go", func() error {
			if s.lived.Load() < uint64(15*(i+1)) && s.running.Err() == nil {
				return rig.ErrNotYet
			}
			return nil
		})
		s.look(f.Host(2)) // before its counters of refusals begin anew
		s.restart(f.Host(2), kill)
	}
	s.finish()
}

// steady is one run.
type steady struct {
	*rig.Fleet
	pace
	seed     uint64
	operator *client.Client
	clients  []*client.Client // one for each tenant that stays
	sqs      sqsuser.User
	base     []reading // of the empty hosts
	tallies  []*tally
	lived    atomic.Uint64 // short-lived tenants so far
	cold     coldWatch

	// The load ends before the consumers do. The first failure ends both.
	running, loading    context.Context
	stop, stopLoad      context.CancelFunc
	consumers, creators sync.WaitGroup
}

// newSteady starts the hosts with some more keys in their files, and then the load.
func newSteady(f *rig.Fleet, keys string, p pace) *steady {
	s := &steady{Fleet: f, pace: p, seed: rig.NewRand(f.T).Uint64()}
	s.running, s.stop = context.WithCancel(context.Background())
	s.loading, s.stopLoad = context.WithCancel(s.running)
	for _, h := range f.Hosts {
		require.NoError(f.T, os.WriteFile(h.Config, []byte(keys+f.YAML(h)), 0o600))
		h.Start()
	}
	f.AwaitReady()
	s.operator = f.Client(s.options(""))
	s.sqs = sqsuser.User{Fleet: f, Native: s.operator, Turn: new(atomic.Uint64)}
	for _, h := range f.Full() {
		s.sqs.Callers = append(s.sqs.Callers, sqsuser.NewCaller(f.T, h.API, 16))
	}
	team := f.Client(s.options(steadyTenant))
	s.clients = append(s.clients, s.operator, team)
	f.T.Cleanup(s.halt) // before the clients close

	// The first queue makes the hosts open the connections that they keep.
	s.sqs.Create("first", nil)
	f.AwaitTwoCopies("first")
	require.NoError(f.T, s.operator.DeleteQueue(f.T.Context(), "first"))
	for _, h := range f.Hosts {
		s.base = append(s.base, s.awaitBare(h, func(reading) error { return nil }))
	}
	s.startLoad(team)
	s.startChurn()
	if rig.Flags.Cooling {
		s.startCold()
	}
	return s
}

func (s *steady) options(tenant string) client.Options {
	return client.Options{
		Addrs: s.Addrs(), Tenant: tenant, PublishTimeout: steadyPatience, ReconnectCap: time.Second,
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
		s.T.Errorf("%s: %v", what, err)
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
func (s *steady) restart(h *rig.Host, kill bool) time.Duration {
	if kill {
		h.Kill()
	} else {
		h.Stop()
	}
	began := time.Now()
	h.Start()
	rig.Eventually(s.T, rig.ReadyWithin, fmt.Sprintf("host %d is ready", h.ID), h.Ready)
	return time.Since(began).Round(time.Millisecond)
}

// sampleUntil samples each host at least once, and leaves out the samples for which a slow machine has no time. It
// returns a yardstick for each sample.
func (s *steady) sampleUntil(end time.Time, all *figures, third int) (yardsticks []time.Duration) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for again := true; again; again = time.Now().Before(end) {
		for _, h := range s.Hosts {
			_, _ = heapOf(h) // so that the heap's figures are those of live objects
			s.look(h).addTo(all, h.ID, third)
		}
		yardsticks = append(yardsticks, yardstick(s.T))
		select {
		case <-tick.C:
		case <-time.After(time.Until(end)):
		}
	}
	return yardsticks
}

// look reads a host's figures, and fails the test if the host has refused something.
func (s *steady) look(h *rig.Host) (r reading) {
	rig.Eventually(s.T, rig.ReadyWithin, "a host shows its figures",
		func() (err error) { r, err = readFigures(h); return err })
	s.check(fmt.Sprint("host ", h.ID), r.refusals())
	return r
}

// keepHeaps writes heap profiles beside the logs, where a failed run keeps them for `go tool pprof -diff_base`.
func (s *steady) keepHeaps(name string) {
	for _, h := range s.Hosts {
		profile, err := heapOf(h)
		if err = errors.Join(err, os.WriteFile(h.Log+".heap-"+name, profile, 0o600)); err != nil {
			s.T.Logf("host %d's heap profile is not kept: %v", h.ID, err)
		}
	}
}

// finish ends the load, and waits until each message has ended. It then deletes all queues and tenants, and waits until
// the hosts are as they were before. It returns the bytes that have passed.
func (s *steady) finish() (passed uint64) {
	s.stopLoad()
	s.creators.Wait()
	if s.running.Err() != nil {
		s.T.FailNow()
	}
	for _, a := range s.tallies {
		rig.Eventually(s.T, steadyPatience, "nothing is lost", a.settled)
		ended, doubly, bytes := a.totals()
		s.T.Logf("%-8s %9d messages, %8.1f MiB, %d came twice", a.name, ended, float64(bytes)/(1<<20), doubly)
		require.NotZero(s.T, ended, a.name)
		passed += bytes
	}
	s.T.Logf("%.1f GiB have passed, and %d tenants have come and gone", float64(passed)/(1<<30), s.lived.Load())
	s.awaitEmpty()
	for _, h := range s.Hosts {
		s.look(h)
	}
	s.halt()
	s.deleteAll()
	for i, h := range s.Hosts {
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
	if rig.Flags.Cooling {
		s.awaitEmptyCold()
		return
	}
	for _, h := range s.Full() {
		rig.Eventually(s.T, steadyPatience, fmt.Sprintf("host %d has removed what is finished", h.ID), func() error {
			r, err := readFigures(h)
			return errors.Join(err, r.stored("log"))
		})
	}
}

// deleteAll also closes the connections of the clients.
func (s *steady) deleteAll() {
	ctx := s.T.Context()
	for _, c := range s.clients {
		queues, err := c.ListQueues(ctx, "")
		require.NoError(s.T, err)
		for _, q := range queues {
			rig.Eventually(s.T, steadyPatience, "delete "+q.Name,
				func() error { return gone(c.DeleteQueue(ctx, q.Name)) })
		}
	}
	require.NoError(s.T, s.operator.DeleteTenant(ctx, steadyTenant))
	for _, c := range s.clients {
		require.NoError(s.T, c.Close(ctx))
	}
	for _, c := range s.sqs.Callers {
		c.HTTP.Transport.(*http.Transport).CloseIdleConnections()
	}
}

// awaitBare waits until a host shows nothing of any queue or tenant, and passes a further check.
func (s *steady) awaitBare(h *rig.Host, further func(reading) error) (r reading) {
	rig.Eventually(s.T, steadyPatience, fmt.Sprintf("host %d has given everything back", h.ID), func() (err error) {
		if r, err = readFigures(h); err != nil {
			return err
		}
		return errors.Join(r.leftovers(), further(r))
	})
	return r
}
