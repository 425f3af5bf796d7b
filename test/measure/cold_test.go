//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var (
	coldFlag    = flag.Int("cold", 0, "queues in TestColdQueues, which does not run without it; 100000 is the full size")
	coldWaiting = flag.Int("cold-waiting", 2000, "how many of those queues have a waiting consumer")
	coldSkip    = flag.String("cold-skip", "^$", "the steps that TestColdQueues leaves out, as a regular expression")
)

const (
	busyQueues = 20
	// busyEvery is the pause between two publishes to a busy queue, and busyRound the length of one round of them.
	busyEvery = 40 * time.Millisecond
	busyRound = 6 * time.Second
	// probes is how many cold queues get a publish, one after the other with a pause.
	probes     = 300
	probePause = 50 * time.Millisecond
	dueOver    = time.Minute
)

// TestColdQueues fills two full hosts and a witness with queues that hold a message each, and prints what they cost.
// Only a message that is lost, doubled or early fails the test.
func TestColdQueues(t *testing.T) {
	rig.NeedsProcesses(t)
	if *coldFlag == 0 {
		t.Skip("takes up to two hours: ask for it with -cold=100000")
	}
	require.GreaterOrEqual(t, *coldFlag, *coldWaiting+2000, "-cold")
	rig.Program(t)
	skipped := regexp.MustCompile(*coldSkip).MatchString
	var alone []time.Duration
	busyAlone := func() {
		if !skipped("busy") {
			t.Run("alone", func(t *testing.T) { alone = append(alone, startCrowd(t, busyQueues).fill().busyP99()) })
		}
	}
	busyAlone()
	var beside time.Duration
	t.Run("crowd", func(t *testing.T) {
		f := startCrowd(t, *coldFlag)
		f.fill()
		began := time.Now()
		stop := f.consume(f.waiting)
		f.say("%d consumers that start at once have all had a message after %v", len(f.waiting),
			time.Since(began).Round(time.Second))
		f.awaitCold()
		for _, step := range []struct {
			name string
			run  func()
		}{
			{"idle", f.idleCost}, {"publish", f.coldPublishes}, {"busy", func() { beside = f.busyP99() }},
			{"delay", f.delays}, {"restart", f.restart}, {"kill", f.kill}, {"replace", f.replaceHost},
		} {
			if !skipped(step.name) {
				step.run()
			}
		}
		f.awaitHandled(f.waiting)
		stop()
		if !skipped("receive") {
			f.receiveAll()
		}
		if !skipped("delete") {
			f.deleteSome()
		}
		f.say("memory of the hosts at their peak: %v MiB", f.memory("VmHWM"))
	})
	if busyAlone(); beside > 0 {
		account.Measured(t, "P99 of a publish to a busy queue: %v; %.2f x that of only those queues (before, after: %v)",
			beside, float64(beside)/float64(mean(alone)), alone)
	}
}

// fill creates the queues, and gives each a group and a message.
func (f *crowd) fill() *crowd {
	ends := make([]time.Duration, len(f.queues))
	began := time.Now()
	var created atomic.Int64
	f.each(f.queues, func(ctx context.Context, q *crowdQueue) error {
		_, err := q.c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: q.name})
		ends[created.Add(1)-1] = time.Since(began)
		return err
	})
	n := len(ends)
	if n > busyQueues { // The first queues are born at once, so the second thousand is the stricter measure.
		last := float64(ends[n-1] - ends[n-1001])
		f.say("creates: %.0f a second; the last thousand took %.2f x the time of the first, and %.2f x that of the second",
			float64(n)/ends[n-1].Seconds(), last/float64(ends[999]), last/float64(ends[1999]-ends[999]))
	}
	took := f.each(f.queues, func(ctx context.Context, q *crowdQueue) error {
		if _, err := q.c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: q.name, Name: crowdGroup}); err != nil {
			return err
		}
		return q.publish(ctx, time.Time{})
	})
	if n > busyQueues {
		f.say("births, each with a group and a publish: %.0f a second, %v in all", float64(n)/took.Seconds(), took)
	}
	return f
}

func (f *crowd) idleCost() {
	var rounds []float64
	for range idleRounds {
		cpu, began := f.CPUTicks(), time.Now()
		<-time.After(2 * idleWindow) // what is measured is that nothing happens
		rounds = append(rounds, float64(f.CPUTicks()-cpu)/rig.TicksPerSecond/time.Since(began).Seconds())
	}
	f.say("idle, with %d waiting consumers: %.2f cores in all, median of %.2f; memory of the hosts: %v MiB",
		len(f.waiting), account.MiddleRound(rounds), rounds, f.memory("VmRSS"))
	if rig.Flags.Keep {
		keepProfiles(f.Fleet, "idle")
	}
}

func (f *crowd) coldPublishes() {
	probe := func(queues []*crowdQueue) (answers []time.Duration) {
		for _, q := range queues {
			<-time.After(probePause)
			began := time.Now()
			require.NoError(f.T, q.publish(f.T.Context(), time.Time{}))
			answers = append(answers, time.Since(began))
		}
		return answers
	}
	f.say("publish to a cold queue: %s", spread(probe(f.unread[:probes])))
	waiting := f.waiting[:min(probes, len(f.waiting))]
	probe(waiting)
	f.awaitHandled(waiting)
	var handled []time.Duration
	for _, q := range waiting {
		handled = append(handled, q.late[len(q.late)-1])
	}
	f.say("from a publish to the handler of a cold queue's consumer: %s", spread(handled))
}

// busyP99 publishes to the busy queues at an even rate while they are consumed. It returns the median of the rounds.
func (f *crowd) busyP99() time.Duration {
	stop := f.consume(f.busy)
	defer stop()
	var rounds []time.Duration
	for range 5 {
		rounds = append(rounds, percentile(f.load(time.After(busyRound)), 99))
	}
	f.awaitHandled(f.busy)
	f.T.Logf("P99 of the busy queues' rounds: %v", rounds)
	return account.MiddleRound(rounds)
}

// load keeps the busy queues busy until end, and returns how long the publishes took.
func (f *crowd) load(end <-chan time.Time) []time.Duration {
	ctx, cancel := context.WithCancel(f.T.Context())
	answers := make([][]time.Duration, len(f.busy))
	var all sync.WaitGroup
	for i, q := range f.busy {
		all.Go(func() {
			<-time.After(busyEvery * time.Duration(i) / busyQueues)
			for tick := time.Tick(busyEvery); ctx.Err() == nil; <-tick {
				began := time.Now()
				if err := q.publish(f.T.Context(), time.Time{}); err != nil {
					f.T.Errorf("publish to %s: %v", q.name, err)
				}
				answers[i] = append(answers[i], time.Since(began))
			}
		})
	}
	<-end
	cancel()
	all.Wait()
	return slices.Concat(answers...)
}

func (f *crowd) delays() {
	messages := len(f.waiting) * 5 / 2
	first := time.Now().Add(coldAfter*4 + time.Duration(len(f.waiting))*20*time.Millisecond)
	f.each(f.waiting, func(ctx context.Context, q *crowdQueue) (err error) {
		q.late = nil
		for i := slices.Index(f.waiting, q); i < messages && err == nil; i += len(f.waiting) {
			err = q.publish(ctx, first.Add(dueOver*time.Duration(i)/time.Duration(messages)))
		}
		return err
	})
	<-time.After(time.Until(first) - time.Second)
	running := f.running()
	f.awaitHandled(f.waiting)
	var late []time.Duration
	for _, q := range f.waiting {
		late = append(late, q.late...)
	}
	require.Len(f.T, late, messages)
	require.GreaterOrEqual(f.T, slices.Min(late), time.Duration(0), "no message comes early")
	f.say("%d delayed messages, due over %v, came late by: %s; %d replicas ran before the first was due", messages,
		dueOver, spread(late), running)
}

func (f *crowd) restart() {
	for _, h := range []*rig.Host{f.Hosts[1], f.Witness()} {
		began := time.Now()
		h.Stop()
		stopped := time.Now()
		h.Restart()
		f.say("restart of a %s host: stops in %v, ready after %v", h.Role, stopped.Sub(began).Round(time.Millisecond),
			time.Since(stopped).Round(time.Millisecond))
	}
}

func (f *crowd) kill() {
	h, end, busy := f.Hosts[0], make(chan time.Time), make(chan []time.Duration)
	go func() { busy <- f.load(end) }()
	<-time.After(busyRound)
	h.Kill()
	cold := f.each(f.unread[probes:][:50], func(ctx context.Context, q *crowdQueue) error {
		return q.publish(ctx, time.Time{})
	})
	end <- <-time.After(busyRound)
	slowest := slices.Max(<-busy).Round(time.Millisecond)
	began := time.Now()
	h.Restart()
	f.say("kill -9 of a full host: slowest publish to a busy queue %v, 50 cold queues have taken one after %v; "+
		"the host is ready %v after its start", slowest, cold, time.Since(began).Round(time.Millisecond))
}

// replaceHost loses a full host for good, and lets another one take its replicas.
func (f *crowd) replaceHost() {
	lost, other, spare := f.Hosts[1], f.Hosts[0], f.LayHost("full")
	lost.Kill()
	require.NoError(f.T, os.WriteFile(spare.Config, []byte(coldLines+f.YAML(spare)), 0o600))
	token := filepath.Join(f.Dir, "join.token")
	f.Command(other, "host", "token", "--file", token)
	joined := rig.CLI(f.T, rig.CLITime, nil, "host", "join", "--config", spare.Config, "--token-file", token)
	require.Zero(f.T, joined.Exit, joined.Stderr)
	spare.Restart()
	lost.Gone = true
	began := time.Now()
	f.Command(other, "host", "remove", fmt.Sprint(lost.ID), "--lost")
	f.awaitReplicas(lost, 0)
	took := time.Since(began).Round(time.Second)
	f.say("a lost host is replaced in %v: %.0f replicas a second", took, float64(len(f.queues))/took.Seconds())
}

// receiveAll takes what the queues without a consumer hold, and checks the account of every queue.
func (f *crowd) receiveAll() {
	took := f.each(slices.Concat(f.busy, f.unread), func(ctx context.Context, q *crowdQueue) error {
		for q.open() > 0 {
			ds, err := q.c.Receive(ctx, q.name, crowdGroup, client.ReceiveOptions{Max: 1000})
			if err != nil {
				return err
			}
			var receipts []string
			for _, d := range ds {
				q.handle(d)
				receipts = append(receipts, d.Receipt)
			}
			if len(receipts) == 0 {
				continue
			}
			if _, err := q.c.Ack(ctx, q.name, crowdGroup, receipts...); err != nil {
				return err
			}
		}
		return nil
	})
	messages := 0
	for _, q := range f.queues {
		messages += len(q.received)
		require.Equal(f.T, slices.Repeat([]int{1}, len(q.received)), q.received, "deliveries of %s", q.name)
	}
	f.say("all %d messages were received once; the last receives took %v", messages, took)
}

// awaitReplicas waits until a host has at most so many replicas.
func (f *crowd) awaitReplicas(h *rig.Host, most int) {
	c := f.Client(client.Options{})
	f.follow(fmt.Sprint("replicas are yet to leave host ", h.ID), func() (int, error) {
		l, err := c.ListHosts(f.T.Context())
		for _, listed := range l.GetHosts() {
			if listed.Id == h.ID {
				return max(int(listed.Replicas)-most, 0), nil
			}
		}
		return 0, err
	})
}

func (f *crowd) deleteSome() {
	began, queues := time.Now(), f.unread[probes:][:1000]
	f.each(queues, func(ctx context.Context, q *crowdQueue) error { return q.c.DeleteQueue(ctx, q.name) })
	for _, h := range f.Full() {
		f.awaitReplicas(h, len(f.queues)-len(queues)+1)
	}
	f.say("the data of %d deleted cold queues are gone after %v", len(queues), time.Since(began).Round(time.Second))
}
