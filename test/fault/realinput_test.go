//go:build linux && integration

package fault

import (
	"context"
	"flag"
	"fmt"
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

var linesFlag = flag.Int("lines", 120_000, "lines of real text in TestFaultRealInput")

// Bounds of TestFaultRealInput.
const (
	// pacedLines is how many lines a second are sent until both kills are over, so that they happen in the middle.
	pacedLines = 5_000
	// heldLines is the part of the lines, in percent, that is not sent before the second kill.
	heldLines = 25
)

// TestFaultRealInput sends real text into a fleet of two full hosts and a witness, with two consumers of one group, and
// meanwhile kills the home's host and then the leader's host. Every line that was acknowledged must be received byte by
// byte and acked, and nothing else; the replicas must be equal; the publisher must keep going (G1, G2, G4, G5, G7).
func TestFaultRealInput(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	lines := realLines(t, *linesFlag)
	f := rig.NewTenantFleet(t, 2, 1)
	pub := f.Client(client.Options{})
	f.CreateQueue(pub, "lines", nil)
	leader := f.LeaderHost("lines")
	home := f.Other(leader)
	f.CreateGroup(pub, &tierqv1.CreateGroupRequest{Queue: "lines", Name: "workers", HomeHost: home.ID})

	a := account.New()
	stopConsumers := account.Consume(f, a, "lines", "workers", 2, nil)
	var free atomic.Bool // the kills are over
	published := make(chan struct{})
	go func() {
		defer close(published)
		publishPaced(t, pub, a, "lines", lines, &free)
	}()

	account.AwaitAcknowledged(t, a, len(lines)/10)
	account.AwaitAcks(t, a, len(lines)/40)
	t.Logf("kill -9 of host %d, the home, at %v", home.ID, account.Progress(a))
	home.Kill()
	awaitRecovery(t, a, len(lines)/50)
	t.Logf("restart of host %d at %v", home.ID, account.Progress(a))
	home.Restart()
	f.AwaitCaughtUp(home, "lines")
	f.AwaitTwoCopies("lines")

	leader = f.LeaderHost("lines")
	t.Logf("kill -9 of host %d, the leader (and home: %v), at %v", leader.ID, f.HomeHost("lines", "workers") == leader,
		account.Progress(a))
	leader.Kill()
	free.Store(true)
	awaitRecovery(t, a, len(lines)/50)
	t.Logf("restart of host %d at %v", leader.ID, account.Progress(a))
	leader.Restart()

	<-published
	require.NoError(t, pub.Flush(context.Background()))
	g := f.AwaitFinished("lines", "workers", 60*time.Second)
	stopConsumers()
	digest := f.AwaitConverged("lines")

	s := a.Verify(t)
	t.Logf("longest time between two acknowledgements %v, between two acks %v; digest %.16s at applied index %d on %d "+
		"replicas", a.LongestGap.Round(time.Millisecond), a.LongestAck.Round(time.Millisecond), digest.Digest,
		digest.AppliedIndex, len(f.Full()))
	require.Zero(t, s.Refused, "no publish may fail for want of one host of three")
	require.Zero(t, s.Unknown, "no outcome may stay unknown while a quorum comes back")
	require.Equal(t, len(lines), s.Acknowledged)
	require.Equal(t, len(lines), s.Distinct)
	require.Equal(t, uint64(len(lines)), g.Counters.Acked, "the group's own count of acked messages")
}

// awaitRecovery waits, after a kill, until so many more messages were acknowledged and acked, and prints how long the first
// took: those that were on their way when it happened are not counted.
func awaitRecovery(t *testing.T, a *account.Account, more int) {
	t.Helper()
	const onTheirWay = 64
	killed := time.Now()
	published, done := a.Counts()
	var publishes, acks time.Duration
	rig.Eventually(t, 60*time.Second, "publishes and acks go on after the kill", func() error {
		p, d := a.Counts()
		if publishes == 0 && p > published+onTheirWay {
			publishes = time.Since(killed)
		}
		if acks == 0 && d > done+onTheirWay {
			acks = time.Since(killed)
		}
		if p < published+more || d < done+more {
			return fmt.Errorf("%d acknowledged and %d acked since", p-published, d-done)
		}
		return nil
	})
	t.Logf("publishes went on after %v, acks after %v", publishes.Round(time.Millisecond), acks.Round(time.Millisecond))
}

// publishPaced sends every line asynchronously, at a bounded pace until free is set.
func publishPaced(t *testing.T, c *client.Client, a *account.Account, queue string, lines [][]byte, free *atomic.Bool) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var answers sync.WaitGroup
	began := time.Now()
	for i := 0; i < len(lines); {
		limit := len(lines)
		if !free.Load() {
			<-tick.C
			limit = min(len(lines)*(100-heldLines)/100, int(time.Since(began).Seconds()*pacedLines))
		}
		for ; i < limit; i++ {
			account.PublishOne(c, a, queue, uint64(i+1), lines[i], &answers)
		}
		if t.Failed() {
			break
		}
	}
	answers.Wait()
}
