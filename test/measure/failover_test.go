//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var failoverFlag = flag.Int("failover", 0, "rounds of kills and of planned moves in TestFaultFailover, which does not run without it; 20 is the usual")

// configuredElection is what docs/reference/config.md#profiles sets: a follower waits for so long, chosen at random, before it campaigns.
const configuredElection = "500 ms to 1 s"

// failoverRate is the pace of the publisher in TestFaultFailover, in messages a second.
const failoverRate = 200

// TestFaultFailover measures what a steady publisher and a consumer see of it when the host is killed that leads their queue and
// is home of their group, and when leadership and home move as planned. A planned move fails no publish and delivers nothing twice.
func TestFaultFailover(t *testing.T) {
	rig.NeedsProcesses(t)
	if *failoverFlag <= 0 {
		t.Skip("takes minutes: ask for it with -failover=20")
	}
	for _, layout := range []struct{ full, witnesses int }{{3, 0}, {2, 1}} {
		t.Run(fmt.Sprintf("%d full and %d witnesses", layout.full, layout.witnesses), func(t *testing.T) {
			rig.NewRand(t)
			f := rig.NewTenantFleet(t, layout.full, layout.witnesses)
			t.Run("kill -9", func(t *testing.T) { failoverKills(t, f) })
			t.Run("SIGTERM", func(t *testing.T) { failoverStops(t, f) })
			t.Run("group move", func(t *testing.T) { failoverMoves(t, f) })
		})
	}
}

// failoverLoad is a queue with a steady publisher and a consumer.
type failoverLoad struct {
	f      *rig.Fleet
	t      *testing.T
	a      *account.Account
	c      *client.Client
	queue  string
	finish func() account.Totals
}

const failoverGroup = "workers"

func startFailoverLoad(t *testing.T, f *rig.Fleet, queue string) *failoverLoad {
	t.Helper()
	l := &failoverLoad{f: f, t: t, a: account.New(), c: f.Client(client.Options{}), queue: queue}
	f.CreateQueue(l.c, queue, nil)
	f.CreateGroup(l.c, &tierqv1.CreateGroupRequest{Queue: queue, Name: failoverGroup, HomeHost: f.LeaderHost(queue).ID})
	stopConsumers := account.Consume(f, l.a, queue, failoverGroup, 1, nil)
	stopPublisher := account.PublishAt(t, l.c, l.a, queue, failoverRate)
	l.finish = func() account.Totals {
		stopPublisher()
		f.AwaitFinished(queue, failoverGroup, rig.ReadyWithin)
		stopConsumers()
		f.AwaitConverged(queue)
		return l.a.Verify(t)
	}
	return l
}

// settle waits until the fleet is whole and the load flows, with the group at home where the leader is.
func (l *failoverLoad) settle() *rig.Host {
	l.t.Helper()
	for _, h := range l.f.Full() {
		l.f.AwaitCaughtUp(h, l.queue)
	}
	l.f.AwaitTwoCopies(l.queue)
	leader := l.f.LeaderHost(l.queue)
	if l.f.HomeHost(l.queue, failoverGroup) != leader {
		rig.Eventually(l.t, rig.ReadyWithin, "the group moves to the leader's host", func() error {
			_, err := l.c.MoveGroup(context.Background(), l.queue, failoverGroup, leader.ID)
			return err
		})
	}
	account.AwaitAcks(l.t, l.a, 2*failoverRate)
	return leader
}

// gaps watches for how long publishes and deliveries stand still from now until both have gone on for a second.
func (l *failoverLoad) gaps(disturb func()) (publish, deliver time.Duration) {
	l.t.Helper()
	l.a.ResetGaps()
	disturb()
	account.AwaitProgress(l.t, l.a, failoverRate)
	account.AwaitAcks(l.t, l.a, failoverRate)
	return l.a.Gaps()
}

func failoverKills(t *testing.T, f *rig.Fleet) {
	l := startFailoverLoad(t, f, "kill")
	var publish, deliver durations
	for round := range *failoverFlag {
		victim := l.settle()
		p, d := l.gaps(victim.Kill)
		t.Logf("kill %d, of host %d: publishes stood still for %v, deliveries for %v", round+1, victim.ID,
			p.Round(time.Millisecond), d.Round(time.Millisecond))
		publish, deliver = append(publish, p), append(deliver, d)
		victim.Restart()
	}
	s := l.finish()
	require.Zero(t, s.Refused+s.Unknown, "the client repeats what a kill interrupts")
	what := fmt.Sprintf("%s: %d times kill -9 of leader and home, election %s", layoutOf(f), *failoverFlag,
		configuredElection)
	account.Measured(t, "%s: last confirmed publish to the next: %v", what, publish)
	account.Measured(t, "%s: last delivery to the next: %v", what, deliver)
}

// failoverStops stops the leader's host as an upgrade does.
func failoverStops(t *testing.T, f *rig.Fleet) {
	l := startFailoverLoad(t, f, "stop")
	var publish, deliver, stop durations
	for range *failoverFlag {
		victim := l.settle()
		var took time.Duration
		p, d := l.gaps(func() {
			began := time.Now()
			victim.Stop()
			took = time.Since(began)
		})
		t.Logf("stop of host %d: publishes stood still for %v, deliveries for %v; it took %v", victim.ID,
			p.Round(time.Millisecond), d.Round(time.Millisecond), took.Round(time.Millisecond))
		publish, deliver, stop = append(publish, p), append(deliver, d), append(stop, took)
		victim.Restart()
	}
	l.planned(fmt.Sprintf("%d times SIGTERM of leader and home", *failoverFlag), publish, deliver)
	account.Measured(t, "%s: from SIGTERM to the end of the process: %v", layoutOf(f), stop)
}

// failoverMoves moves the group from full host to full host.
func failoverMoves(t *testing.T, f *rig.Fleet) {
	l := startFailoverLoad(t, f, "move")
	var publish, deliver durations
	for round := range *failoverFlag {
		account.AwaitAcks(t, l.a, failoverRate)
		to := f.Full()[round%len(f.Full())]
		p, d := l.gaps(func() {
			_, err := l.c.MoveGroup(context.Background(), l.queue, failoverGroup, to.ID)
			require.NoError(t, err)
		})
		publish, deliver = append(publish, p), append(deliver, d)
	}
	l.planned(fmt.Sprintf("%d moves of the group", *failoverFlag), publish, deliver)
}

// planned ends the load of planned moves, prints what they cost, and checks that they cost no more than time.
func (l *failoverLoad) planned(what string, publish, deliver durations) {
	l.t.Helper()
	s := l.finish()
	account.Measured(l.t,
		"%s: %s: publishes stood still for %v; deliveries for %v; failed publishes %d, redeliveries %d",
		layoutOf(l.f), what, publish, deliver, s.Refused+s.Unknown, s.Duplicates)
	require.Zero(l.t, s.Refused+s.Unknown, "a planned move fails no publish")
	require.Zero(l.t, s.Duplicates, "a planned move delivers nothing twice")
}

// layoutOf is "3 full" or "2 full and 1 witness".
func layoutOf(f *rig.Fleet) string {
	full := len(f.Full())
	if witnesses := len(f.Hosts) - full; witnesses > 0 {
		return fmt.Sprintf("%d full and %d witness", full, witnesses)
	}
	return fmt.Sprintf("%d full", full)
}

// durations print as their distribution.
type durations []time.Duration

func (ds durations) String() string {
	if len(ds) == 0 {
		return "nothing"
	}
	sorted := slices.Clone(ds)
	slices.Sort(sorted)
	at := func(percent int) time.Duration {
		return sorted[min(len(sorted)-1, len(sorted)*percent/100)].Round(time.Millisecond)
	}
	return fmt.Sprintf("P50 %v, P95 %v, max %v", at(50), at(95), sorted[len(sorted)-1].Round(time.Millisecond))
}
