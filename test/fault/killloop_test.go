//go:build linux && integration

package fault

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// loadRate is the pace of the publisher in TestFaultKillLoop, in messages a second.
const loadRate = 1500

// TestFaultKillLoop kills random hosts at random moments under load, -rounds times, with consumers that also nack and
// reject. In the end everything that was acknowledged is acked or a dead letter, every restart was clean, and the replicas
// are equal.
func TestFaultKillLoop(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	for _, layout := range []struct{ full, witnesses int }{{2, 1}, {3, 0}} {
		t.Run(fmt.Sprintf("%d full and %d witnesses", layout.full, layout.witnesses), func(t *testing.T) {
			t.Parallel()
			killLoop(t, rig.NewTenantFleet(t, layout.full, layout.witnesses))
		})
	}
	t.Run("mutual TLS", func(t *testing.T) {
		if !rig.Flags.Drills {
			t.Skip("takes a minute: run with -drills, as `make fault NAME=drills` does")
		}
		t.Parallel()
		f := rig.LayFleet(t, 2, 1)
		f.Secure(time.Hour)
		f.StartAll()
		killLoop(t, f)
	})
}

func killLoop(t *testing.T, f *rig.Fleet) {
	r := rig.NewRand(t)
	c := f.Client(client.Options{PublishTimeout: 60 * time.Second})
	f.CreateQueue(c, "loop", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "loop", Name: "workers", Config: &tierqv1.GroupConfig{
		MaxAttempts: 3, DelaysMs: []uint64{50, 100}, LeaseMs: 10_000,
	}})
	a := account.New()
	stopConsumers := account.Consume(f, a, "loop", "workers", 2, account.Fickle(rig.Flags.Seed))
	stopPublisher := publishSteadily(t, c, a, "loop")
	account.AwaitProgress(t, a, 500)
	for round := range rig.Flags.Rounds {
		faultRound(f, r, a, round, "loop")
	}
	stopPublisher()
	g := f.AwaitFinished("loop", "workers", 2*rig.ReadyWithin)
	stopConsumers()
	account.NoteDeadLetters(t, c, a, "loop", "workers")
	f.AwaitConverged("loop")
	s := a.Verify(t)
	t.Logf("longest time between two acknowledgements %v", a.LongestGap.Round(time.Millisecond))
	require.Zero(t, s.Refused+s.Unknown)
	require.EqualValues(t, s.Acknowledged, g.Counters.Assigned)
	require.EqualValues(t, s.Dead, g.Counters.Dead)
	require.EqualValues(t, s.Acknowledged-s.Dead, g.Counters.Acked)
}

// faultRound does one thing to the fleet, waits until it is whole again, and for some more messages.
func faultRound(f *rig.Fleet, r *rand.Rand, a *account.Account, round int, queue string) {
	f.T.Helper()
	account.AwaitAcks(f.T, a, 100)
	account.AwaitProgress(f.T, a, 50+r.IntN(1000))
	victim := f.Hosts[r.IntN(len(f.Hosts))]
	n := r.IntN(10)
	if round == 0 { // however few rounds there are, one kills a full host
		victim, n = f.Full()[r.IntN(len(f.Full()))], 0
	}
	switch {
	case n < 7:
		f.T.Logf("round %d: kill -9 of host %d (%s) at %v", round+1, victim.ID, victim.Role, account.Progress(a))
		victim.Kill()
		account.AwaitProgress(f.T, a, 50+r.IntN(500))
		victim.Restart()
	case n < 9:
		f.T.Logf("round %d: kill -9 of every host at %v", round+1, account.Progress(a))
		for _, h := range f.Hosts {
			h.Kill()
		}
		for _, h := range f.Hosts {
			h.Start()
		}
		f.AwaitReady()
	default:
		f.T.Logf("round %d: freeze of host %d (%s) at %v", round+1, victim.ID, victim.Role, account.Progress(a))
		victim.Pause()
		account.AwaitProgress(f.T, a, 50+r.IntN(500))
		victim.Resume()
	}
	for _, h := range f.Full() {
		f.AwaitCaughtUp(h, queue)
	}
	f.AwaitTwoCopies(queue)
}

// publishSteadily publishes at loadRate until the returned function is called, which waits for every answer.
func publishSteadily(t *testing.T, c *client.Client, a *account.Account, queue string) (stop func()) {
	return account.PublishAt(t, c, a, queue, loadRate)
}
