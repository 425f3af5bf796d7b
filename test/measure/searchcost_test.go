//go:build linux

package measure

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// timed runs a command at the first host, and returns its output.
func (f dispatchFleet) timed(what, line string) string {
	began := time.Now()
	out := f.Command(f.Full()[0], strings.Fields(line)...)
	f.T.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
	return out
}

func TestSearchFindsOneOrder(t *testing.T) {
	const backoffs = 10_000
	f := newDispatchFleet(t)
	f.create("q", client.QueueSpec{Partitions: 4}, client.GroupSpec{Delays: []time.Duration{6 * time.Hour}})
	rig.PublishOrders(t, f.c, "q", *dispatchBacklog)
	f.AwaitCalm()
	order := fmt.Sprint(*dispatchBacklog - 7)
	for _, by := range []string{`--text "order":` + order + ",", "--header order=" + order, "--key order-" + order,
		"--group g --key order-" + order} {
		out := f.timed(fmt.Sprintf("browse %s among %d (target: 15 s)", by, *dispatchBacklog), "browse q "+by)
		require.Equal(t, 2, strings.Count(out, "\n"), out)
		require.Contains(t, out, "order-"+order)
	}
	rig.FailSome(t, f.c, "q", "g", backoffs)
	out := f.timed("retry of 10,000 backoffs", "message retry q --group g --state retrying --json")
	require.JSONEq(t, `{"matched":10000,"changed":10000,"held":0}`, out)
	rig.AwaitRetried(t, f.c, "q", "g", backoffs)
	out = f.timed("removal of all the others", "message remove q --group g --all --json")
	require.Contains(t, out, `"held":0`)
	f.AwaitConverged("q")
	g, err := f.Group("q", "g")
	require.NoError(t, err)
	require.Zero(t, g.Unfinished)
}

// Stretches with and without a search take turns, so that a change of the machine meets both. The hosts have restarted,
// so their caches are empty.
func TestSearchBesidePublishes(t *testing.T) {
	const stored, bodyBytes, rounds = 1 << 30, 1 << 10, 4
	f := newDispatchFleet(t)
	f.create("big", client.QueueSpec{Partitions: 4}, client.GroupSpec{})
	f.create("live", client.QueueSpec{}, client.GroupSpec{})
	noise := rand.NewChaCha8([32]byte{})
	for range stored >> 20 {
		_, err := rig.PublishMiB(t.Context(), f.c, noise, "big", bodyBytes)
		require.NoError(t, err)
	}
	f.AwaitCalm()
	for _, h := range f.Full() {
		h.Stop()
		h.Restart()
	}
	f.AwaitCalm()
	defer f.consume("live", "g", 4, func(*client.Delivery) {})()
	f.publishDuring(func() { <-time.After(30 * time.Second) }) // The heap grows to its usual size.
	var quiet, searching []time.Duration
	var before, during [2]int64
	for round := range rounds {
		waits, resident := f.publishDuring(func() { <-time.After(10 * time.Second) })
		if quiet = append(quiet, waits...); round == 0 {
			before = resident
		}
		waits, resident = f.publishDuring(func() {
			require.NotContains(t, f.timed("a search through 1 GiB", "browse big --text no-such-text"), "\n1")
		})
		searching = append(searching, waits...)
		during = [2]int64{max(during[0], resident[0]), max(during[1], resident[1])}
	}
	p99 := func(waits []time.Duration) time.Duration { slices.Sort(waits); return waits[len(waits)*99/100] }
	t.Logf("P99 of publishes: %v without a search, %v beside one: %.2f x (target: 2)", p99(quiet), p99(searching),
		float64(p99(searching))/float64(p99(quiet)))
	// The publishes fill the memtables of both hosts meanwhile.
	grown, other := (during[0]-before[0])>>20, (during[1]-before[1])>>20
	t.Logf("peak memory grew by %d MiB at the searching host, and by %d MiB at the other: %d MiB more (target: 64)",
		grown, other, grown-other)
}

// publishDuring publishes 1,000 messages a second while work runs. It returns each one's wait from its planned time,
// and each full host's peak of resident memory.
func (f dispatchFleet) publishDuring(work func()) (waits []time.Duration, resident [2]int64) {
	var mu sync.Mutex
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		message, began := client.Message{Body: bytes.Repeat([]byte("x"), 256)}, time.Now()
		for n := 0; ; n++ {
			planned := began.Add(time.Duration(n) * time.Millisecond)
			select {
			case <-done:
				return
			case <-time.After(time.Until(planned)):
			}
			if host := n % 50; host < len(resident) {
				resident[host] = max(resident[host], residentOf(f.Full()[host]))
			}
			running.Go(func() {
				if _, err := f.c.Publish(f.T.Context(), "live", message); err != nil {
					f.T.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				waits = append(waits, time.Since(planned))
			})
		}
	})
	work()
	close(done)
	running.Wait()
	return waits, resident
}
