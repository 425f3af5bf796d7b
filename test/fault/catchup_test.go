//go:build linux

package fault

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// startConfigured starts a fleet whose hosts have further lines in their configuration.
func startConfigured(t *testing.T, full int, lines string) *fleet {
	f := layFleet(t, full, 3-full)
	for _, h := range f.hosts {
		h.configure(lines)
		h.start()
	}
	f.awaitReady()
	return f
}

// series adds up a host's series whose lines begin with a prefix.
func (h *host) series(prefix string) (sum float64) {
	raw, err := h.get("/metrics")
	require.NoError(h.f.t, err)
	for line := range strings.Lines(string(raw)) {
		if strings.HasPrefix(line, prefix) {
			n, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
			require.NoError(h.f.t, err)
			sum += n
		}
	}
	return sum
}

// events returns the lines of one event in the log of all of a host's processes.
func (h *host) events(name string) (found []map[string]any) {
	log, err := os.ReadFile(h.log)
	require.NoError(h.f.t, err)
	for line := range strings.Lines(string(log)) {
		var fields map[string]any
		if strings.Contains(line, `"event":"`+name+`"`) && json.Unmarshal([]byte(line), &fields) == nil {
			found = append(found, fields)
		}
	}
	return found
}

// awaitEventCount waits until a host has logged an event more than a number of times.
func (h *host) awaitEventCount(name string, above int) {
	eventually(h.f.t, 5*readyWithin, fmt.Sprintf("host %d logs %s", h.id, name), func() error {
		if len(h.events(name)) > above {
			return nil
		}
		return errNotYet
	})
}

// awaitNoCatchUp waits until no replica fetches or is unproven.
func (f *fleet) awaitNoCatchUp() {
	eventually(f.t, 5*readyWithin, "no replica catches up", func() error {
		if f.sumOfSeries("tierq_catchup_replicas") > 0 {
			return errNotYet
		}
		return nil
	})
}

// outrun has write commit entries until logs that are cut every so many entries reach no host that is stopped now.
func (f *fleet) outrun(queue string, logEntries uint64, write func()) {
	var from uint64
	eventually(f.t, 5*readyWithin, "the logs are cut", func() error {
		write()
		for _, h := range f.full() {
			if h.running() && h.series("tierq_catchup_holds") > 0 {
				return errNotYet
			}
		}
		applied, err := f.leaderHost(queue).applied(queue)
		if from == 0 {
			from = applied
		}
		if err == nil && applied < from+logEntries {
			return errNotYet
		}
		return err
	})
}

// TestFaultKillsDuringCatchUp kills the fetching host, a source or all hosts in each phase. The kills at every step of
// the switch are in package host.
func TestFaultKillsDuringCatchUp(t *testing.T) {
	needsProcesses(t)
	f := startConfigured(t, 3, "catch_up: {log_entries: 40, min_state_bytes: 1048576, bytes_per_second: 4194304}\n")
	c, a, random := f.client(client.Options{PublishTimeout: 2 * readyWithin}), newAccount(), newRand(t)
	f.createQueue(c, "q", nil)
	f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "workers", Config: &tierqv1.GroupConfig{
		MaxAttempts: 100, DelaysMs: []uint64{20}, LeaseMs: 10_000,
	}})
	stopConsumers := consume(f, a, "q", "workers", 1, fickle(*seedFlag))
	stopPublisher := publishAt(t, c, a, "q", 300)
	bulk := make([][]byte, 256)
	for i := range bulk {
		bulk[i] = []byte(strings.Repeat(strconv.Itoa(1000+i), 4096))
	}
	for round := range *roundsFlag {
		member := f.other(f.leaderHost("q"))
		member.kill()
		publishNumbered(c, a, "q", uint64(round+1)<<32, bulk)
		f.outrun("q", 10*40, func() {})
		started, switched := len(member.events("catch-up-started")), len(member.events("catch-up-switched"))
		member.start()
		member.awaitEventCount("catch-up-started", started)
		awaitProgress(t, a, random.IntN(200))
		f.killAndStart([][]*host{{member}, f.hosts, {f.other(member)}}[round%3])
		eventually(t, 2*readyWithin, "the switch", func() error {
			if len(member.events("catch-up-switched")) > switched || member.series("tierq_catchup_replicas") == 0 &&
				member.isLevel("q") {
				return nil
			}
			return errNotYet
		})
		f.killAndStart([]*host{member})
		for _, h := range f.full() {
			f.awaitCaughtUp(h, "q")
		}
		f.awaitNoCatchUp()
	}
	stopPublisher()
	g := f.awaitFinished("q", "workers", 2*readyWithin)
	stopConsumers()
	noteDeadLetters(t, c, a, "q", "workers")
	f.awaitConverged("q")
	require.EqualValues(t, a.verify(t).acknowledged, g.Counters.Assigned, "nothing was applied twice")
	for _, h := range f.hosts {
		require.Empty(t, h.events("replicas-differ"))
	}
}

func (f *fleet) killAndStart(hosts []*host) {
	for _, h := range hosts {
		h.kill()
	}
	for _, h := range hosts {
		h.start()
	}
	f.awaitServing()
}

// awaitServing waits until all hosts answer. A host is ready only later, when it has caught up.
func (f *fleet) awaitServing() {
	for _, h := range f.hosts {
		eventually(f.t, readyWithin, fmt.Sprintf("host %d answers", h.id), func() error {
			if err := h.ready(); err != nil && !strings.Contains(err.Error(), "has not caught up") {
				return err
			}
			return nil
		})
	}
}

// isLevel says whether a host has applied what the leader had a moment before.
func (h *host) isLevel(queue string) bool {
	want, err := h.f.leaderHost(queue).applied(queue)
	has, _ := h.applied(queue)
	return err == nil && has >= want
}

// TestFaultFetchSurvivesAKill kills a host in the second half of a slow fetch.
func TestFaultFetchSurvivesAKill(t *testing.T) {
	needsProcesses(t)
	const stateBytes = 24 << 20
	f := startConfigured(t, 2, "catch_up: {log_entries: 16, bytes_per_second: 2097152}\n")
	c := f.client(client.Options{})
	f.createQueue(c, "q", nil)
	f.awaitTwoCopies("q")
	member := f.other(f.leaderHost("q"))
	member.kill()
	publishNoise(t, c, "q", stateBytes>>16, 1<<16)
	member.start()
	f.awaitServing()
	eventually(t, 2*readyWithin, "most of the state has arrived", func() error {
		if member.series("tierq_catchup_received_bytes_total") < stateBytes*0.8 {
			return errNotYet
		}
		return nil
	})
	f.killAndStart([]*host{member})
	t.Log("\n" + cli(t, 2*time.Minute, nil, "shard", "watch", "--addr", member.api).stdout)
	f.awaitCaughtUp(member, "q")
	f.awaitNoCatchUp()
	require.Less(t, member.series("tierq_catchup_received_bytes_total"), stateBytes*0.9)
	require.Zero(t, f.sumOfSeries("tierq_catchup_streamed_bytes_total"))
	f.awaitConverged("q")
}
