//go:build linux && integration

package fault

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultKillsDuringCatchUp kills the fetching host, a source or all hosts in each phase. The kills at every step of
// the switch are in package host.
func TestFaultKillsDuringCatchUp(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.StartConfigured(t, 3, "catch_up: {log_entries: 40, min_state_bytes: 1048576, bytes_per_second: 4194304}\n")
	c, a, random := f.Client(client.Options{PublishTimeout: 2 * rig.ReadyWithin}), account.New(), rig.NewRand(t)
	f.CreateQueue(c, "q", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "workers", Config: &tierqv1.GroupConfig{
		MaxAttempts: 100, DelaysMs: []uint64{20}, LeaseMs: 10_000,
	}})
	stopConsumers := account.Consume(f, a, "q", "workers", 1, account.Fickle(rig.Flags.Seed))
	stopPublisher := account.PublishAt(t, c, a, "q", 300)
	bulk := make([][]byte, 256)
	for i := range bulk {
		bulk[i] = []byte(strings.Repeat(strconv.Itoa(1000+i), 4096))
	}
	for round := range rig.Flags.Rounds {
		member := f.Other(f.LeaderHost("q"))
		member.Kill()
		account.PublishNumbered(c, a, "q", uint64(round+1)<<32, bulk)
		f.Outrun("q", 10*40, func() {})
		started, switched := len(member.Events("catch-up-started")), len(member.Events("catch-up-switched"))
		member.Start()
		member.AwaitEventCount("catch-up-started", started)
		account.AwaitProgress(t, a, random.IntN(200))
		f.KillAndStart([][]*rig.Host{{member}, f.Hosts, {f.Other(member)}}[round%3])
		rig.Eventually(t, 2*rig.ReadyWithin, "the switch", func() error {
			if len(member.Events("catch-up-switched")) > switched || member.Series("tierq_catchup_replicas") == 0 &&
				member.IsLevel("q") {
				return nil
			}
			return rig.ErrNotYet
		})
		f.KillAndStart([]*rig.Host{member})
		for _, h := range f.Full() {
			f.AwaitCaughtUp(h, "q")
		}
		f.AwaitNoCatchUp()
	}
	stopPublisher()
	g := f.AwaitFinished("q", "workers", 2*rig.ReadyWithin)
	stopConsumers()
	account.NoteDeadLetters(t, c, a, "q", "workers")
	f.AwaitConverged("q")
	require.EqualValues(t, a.Verify(t).Acknowledged, g.Counters.Assigned, "nothing was applied twice")
	for _, h := range f.Hosts {
		require.Empty(t, h.Events("replicas-differ"))
	}
}

// TestFaultFetchSurvivesAKill kills a host in the second half of a slow fetch.
func TestFaultFetchSurvivesAKill(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	const stateBytes = 24 << 20
	f := rig.StartConfigured(t, 2, "catch_up: {log_entries: 16, bytes_per_second: 2097152}\n")
	c := f.Client(client.Options{})
	f.CreateQueue(c, "q", nil)
	f.AwaitTwoCopies("q")
	member := f.Other(f.LeaderHost("q"))
	member.Kill()
	rig.PublishNoise(t, c, "q", stateBytes>>16, 1<<16)
	member.Start()
	f.AwaitServing()
	rig.Eventually(t, 2*rig.ReadyWithin, "most of the state has arrived", func() error {
		if member.Series("tierq_catchup_received_bytes_total") < stateBytes*0.8 {
			return rig.ErrNotYet
		}
		return nil
	})
	f.KillAndStart([]*rig.Host{member})
	t.Log("\n" + rig.CLI(t, 2*time.Minute, nil, "shard", "watch", "--addr", member.API).Stdout)
	f.AwaitCaughtUp(member, "q")
	f.AwaitNoCatchUp()
	require.Less(t, member.Series("tierq_catchup_received_bytes_total"), stateBytes*0.9)
	require.Zero(t, f.SumOfSeries("tierq_catchup_streamed_bytes_total"))
	f.AwaitConverged("q")
}
