//go:build linux

package measure

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var idleFlag = flag.Int("idle", 0, "idle queues in TestFaultIdleShards, which does not run without it; 1000 is the full size")

const (
	// idleRounds is how often each figure is taken. The median is shown.
	idleRounds = 3
	// idleWindow is how long the CPU is watched in one round.
	idleWindow = 5 * time.Second
	// frozenQueues is how many queues get a publish after a host is frozen, in each of two ways.
	frozenQueues = 90
	// staysWarm keeps idle partitions running, so that they only sleep.
	staysWarm = "cold: {above: 2000}\n"
)

// idleFigures are what a fleet of idle queues costs.
type idleFigures struct {
	alone, waiting float64       // cores of all hosts, without and with a waiting consumer on each queue
	frozen         time.Duration // from the freeze of a host to the last answer to a publish at another host
}

// idleFleet is three full hosts with many queues.
type idleFleet struct {
	*rig.Fleet
	label  string
	sleeps bool
	c      *client.Client
	names  []string
}

// TestFaultIdleShards creates many queues on three full hosts, leaves them alone, and prints what their replicas cost,
// and how soon they take publishes after a host is frozen. With -release it does the same with the release first.
func TestFaultIdleShards(t *testing.T) {
	rig.NeedsProcesses(t)
	if *idleFlag <= 0 {
		t.Skip("takes minutes: ask for it with -idle=1000")
	}
	rig.Program(t) // built before anything is measured
	var release, now idleFigures
	if rig.Flags.Release != "" {
		t.Run("release",
			func(t *testing.T) { release = startIdle(t, "release", "default", rig.Flags.Release).figures() })
	}
	t.Run("default", func(t *testing.T) {
		f := startIdle(t, "default", "default", "")
		now = f.figures()
		f.drain()
		f.useAll()
	})
	t.Run("many-shards", func(t *testing.T) {
		f := startIdle(t, "many-shards", "many-shards", "")
		f.cores("idle")
		f.useAll()
	})
	if release.alone > 0 && now.alone > 0 {
		account.Measured(t,
			"%d idle queues x 3 against the release: %.2f x its CPU without consumers, %.2f x with a waiting "+
				"consumer each; slowest publish after a frozen host %v (release: %v)",
			*idleFlag, now.alone/release.alone, now.waiting/release.waiting, now.frozen, release.frozen)
	}
}

// startIdle starts a fleet of a program, by default the one under test, and creates the queues.
func startIdle(t *testing.T, label, profile, program string) *idleFleet {
	rig.NewRand(t)
	f := &idleFleet{Fleet: rig.LayFleet(t, 3, 0), label: label}
	for _, h := range f.Hosts {
		h.Program = program
		h.Configure("profile: " + profile + "\n")
		if program == "" {
			h.Configure(staysWarm)
		}
		h.Start()
	}
	f.AwaitReady()
	metrics, err := f.Hosts[0].Get("/metrics")
	require.NoError(t, err)
	f.sleeps = program == "" || strings.Contains(string(metrics), "\ntierq_replicas_sleeping ")
	f.c = f.Client(client.Options{RefreshEvery: -1, PublishTimeout: 2 * rig.ReadyWithin})
	empty := residentBytes(f.Fleet)
	for i := range *idleFlag {
		f.names = append(f.names, fmt.Sprintf("idle-%04d", i+1))
	}
	took := f.CreateQueues(f.c, f.names)
	f.awaitIdle()
	resident := residentBytes(f.Fleet)
	each := float64(resident-empty) / float64(3*len(f.names)) / (1 << 20)
	account.Measured(t, "%s: %d queues x 3 replicas created in %v; memory %d MiB in all, %.3f MiB a replica", label,
		len(f.names), took.Round(time.Millisecond), resident>>20, each)
	return f
}

func (f *idleFleet) figures() (out idleFigures) {
	awaitRetention := f.retainBriefly()
	out.alone = f.cores("idle")
	stop := f.waitingConsumers()
	f.awaitIdle()
	out.waiting = f.cores("waiting")
	stop()
	awaitRetention()
	var elsewhere, clients []time.Duration
	for round := range idleRounds {
		e, c := f.publishBesideFrozen(round)
		elsewhere, clients = append(elsewhere, e), append(clients, c)
	}
	out.frozen = account.MiddleRound(elsewhere)
	account.Measured(f.T,
		"%s: slowest publish after a host is frozen: %v at another host, median of %v; %v by the Go client, "+
			"which first waits for the frozen host", f.label, out.frozen, elsewhere, account.MiddleRound(clients))
	return out
}

// retainBriefly publishes to a log whose retention ends after the log has fallen asleep.
func (f *idleFleet) retainBriefly() (awaitRetention func()) {
	const name = "brief"
	f.CreateQueue(f.c, name, &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 15_000})
	f.publishEach([]string{name})
	return func() {
		rig.Eventually(f.T, rig.ReadyWithin, "retention has dropped the message", func() error {
			q, err := f.Describe(name)
			if err == nil && q.Messages > 0 {
				return rig.ErrNotYet
			}
			return err
		})
	}
}

// awaitIdle waits until the replicas sleep. Leaders are evened out for long, so a tenth may be awake.
func (f *idleFleet) awaitIdle() {
	f.T.Helper()
	if !f.sleeps {
		f.AwaitCalm()
		return
	}
	rig.Eventually(f.T, 5*time.Minute, "the replicas sleep", func() error {
		<-time.After(time.Second) // a page of metrics costs the hosts more than a second of sleep
		if n := f.Sleeping(); n < 3*len(f.names)*9/10 {
			return fmt.Errorf("%d sleep", n)
		}
		return nil
	})
}

// cores prints and returns the CPU that all hosts use now.
func (f *idleFleet) cores(state string) float64 {
	var rounds []float64
	for range idleRounds {
		cpu, began := f.CPUTicks(), time.Now()
		<-time.After(idleWindow) // what is measured is that nothing happens
		rounds = append(rounds, float64(f.CPUTicks()-cpu)/rig.TicksPerSecond/time.Since(began).Seconds())
	}
	cores := account.MiddleRound(rounds)
	account.Measured(f.T, "%s: %s: %.2f cores in all, median of %.2f; %d replicas sleep", f.label, state, cores, rounds,
		f.Sleeping())
	if rig.Flags.Keep {
		keepProfiles(f.Fleet, state)
	}
	return cores
}

// waitingConsumers gives each queue a consumer, and returns when each has handled one message and waits for more.
func (f *idleFleet) waitingConsumers() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var consumers sync.WaitGroup
	stop = func() { cancel(); consumers.Wait() }
	f.T.Cleanup(stop)
	var served atomic.Int64
	for _, name := range f.names {
		var once sync.Once
		consumers.Go(func() {
			err := f.c.Consume(ctx, name, "", func(context.Context, *client.Delivery) error {
				once.Do(func() { served.Add(1) })
				return nil
			}, client.ConsumeOptions{})
			if ctx.Err() == nil {
				f.T.Errorf("the consumer of %s has ended: %v", name, err)
			}
		})
	}
	for names := range slices.Chunk(f.names, frozenQueues) {
		f.publishEach(names)
	}
	rig.Eventually(f.T, 5*rig.ReadyWithin, "each consumer has had its message", func() error {
		if n := served.Load(); n < int64(len(f.names)) {
			return fmt.Errorf("%d have", n)
		}
		return nil
	})
	return stop
}

// publishEach publishes one message to each of some queues, all at once.
func (f *idleFleet) publishEach(names []string) {
	var publishes sync.WaitGroup
	for _, name := range names {
		publishes.Go(func() {
			ps, err := f.c.Publish(context.Background(), name, client.Message{Body: []byte("wake")})
			if err != nil || ps[0].Err != nil {
				f.T.Errorf("publish to %s: %v, %v", name, err, ps)
			}
		})
	}
	publishes.Wait()
}

// publishBesideFrozen freezes a host and publishes to queues that no other round uses. It returns how long that took
// at another host, and by the Go client.
func (f *idleFleet) publishBesideFrozen(round int) (elsewhere, goClient time.Duration) {
	f.awaitIdle()
	n := f.perRound()
	names := f.names[2*round*n:][:2*n]
	h, began := f.Hosts[round%len(f.Hosts)], time.Now()
	h.Pause()
	var plain, clients sync.WaitGroup
	clients.Go(func() {
		f.publishEach(names[n:])
		goClient = time.Since(began).Round(time.Millisecond)
	})
	for _, name := range names[:n] {
		plain.Go(func() { insist(f.Other(h), name) })
	}
	plain.Wait()
	elsewhere = time.Since(began).Round(time.Millisecond)
	clients.Wait()
	h.Resume()
	h.AwaitReady()
	return elsewhere, goClient
}

// insist sends the same publish to h every 100 ms until one copy is answered: h forwards the first copies to a leader
// that may never answer.
func insist(h *rig.Host, queue string) {
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	var tries sync.WaitGroup
	defer tries.Wait()
	for ctx.Err() == nil {
		tries.Go(func() {
			res, err := h.Stubs().Queue.Publish(ctx, connect.NewRequest(&tierqv1.PublishRequest{
				Queue: queue, ProducerId: 1, Low: 1, Messages: []*tierqv1.OutMessage{{Seq: 1, Body: []byte("wake")}},
			}))
			if err == nil && res.Msg.Results[0].Code == 0 {
				cancel()
			}
		})
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		h.Fleet.T.Errorf("host %d takes no publish to %s", h.ID, queue)
	}
}

// drain takes the messages that were published beside a frozen host. It asks all queues at once, because each new home
// first waits for the lease of the old home.
func (f *idleFleet) drain() {
	f.awaitIdle() // Homes change for a moment after the last host has thawed.
	var receives sync.WaitGroup
	defer receives.Wait()
	for i, name := range f.names {
		receives.Go(func() {
			if i >= 2*idleRounds*f.perRound() {
				_, _ = f.c.Receive(context.Background(), name, "", client.ReceiveOptions{}) // only begins that wait
			} else if err := f.take(name); err != nil {
				f.T.Errorf("queue %s does not deliver what was published beside a frozen host: %v", name, err)
			}
		})
	}
}

// take receives and acks one message. The message comes again if its home changes in between.
func (f *idleFleet) take(name string) error {
	ds, err := f.c.Receive(context.Background(), name, "", client.ReceiveOptions{Wait: 20 * time.Second})
	if err != nil || len(ds) == 0 {
		return cmp.Or(err, rig.ErrNotYet)
	}
	rs, err := f.c.Ack(context.Background(), name, "", ds[0].Receipt)
	switch {
	case err != nil || rs[0].Err == nil:
		return err
	case rs[0].Err.Code == code.StaleOwner:
		return f.take(name)
	}
	return rs[0].Err
}

func (f *idleFleet) perRound() int { return min(frozenQueues, len(f.names)/idleRounds/2) }

// useAll sends a message through each queue.
func (f *idleFleet) useAll() {
	t, c, names := f.T, f.c, f.names
	a := account.New()
	for i, name := range names {
		id := uint64(i + 1)
		body := account.BodyOf(id, []byte("wake"))
		a.Sending(id, body)
		ps, err := c.Publish(context.Background(), name, client.Message{Body: body})
		require.NoError(t, err)
		a.Answered(id, client.Published{Err: ps[0].Err}) // addresses are a queue's own
		var ds []*client.Delivery
		rig.Eventually(t, rig.ReadyWithin, "queue "+name+" delivers its message", func() error {
			ds, err = c.Receive(context.Background(), name, "", client.ReceiveOptions{})
			if err == nil && len(ds) != 1 {
				err = rig.ErrNotYet
			}
			return err
		})
		n := a.Got(ds[0].Body, 0, account.Delivery{})
		a.Settling(n)
		rs, err := c.Ack(context.Background(), name, "", ds[0].Receipt)
		require.NoError(t, err)
		a.Settled(n, account.Acked, rs[0].Err)
	}
	account.Measured(t, "%s: after a message in each: memory %d MiB in all", f.label, residentBytes(f.Fleet)>>20)
	a.Verify(t)
}

// residentBytes is the resident memory of all hosts, but for what of the files that they map is resident.
func residentBytes(f *rig.Fleet) (sum int64) {
	f.T.Helper()
	for _, h := range f.Hosts {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.PID()))
		require.NoError(f.T, err)
		for line := range strings.Lines(string(raw)) {
			if rest, ok := strings.CutPrefix(line, "RssAnon:"); ok {
				kib, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
				require.NoError(f.T, err)
				sum += kib << 10
			}
		}
	}
	return sum
}

// keepProfiles writes what the first host's memory and CPU go to beside its log.
func keepProfiles(f *rig.Fleet, state string) {
	f.T.Helper()
	h := f.Hosts[0]
	for _, page := range []string{"heap", "goroutine", "profile"} {
		url := "http://" + h.Admin + "/debug/pprof/" + page
		if page == "profile" {
			url += "?seconds=10"
		}
		res, err := http.Get(url)
		require.NoError(f.T, err)
		raw, err := io.ReadAll(res.Body)
		require.NoError(f.T, errors.Join(err, res.Body.Close()))
		require.NoError(f.T, os.WriteFile(h.Log+"."+state+"."+page, raw, 0o600))
	}
}
