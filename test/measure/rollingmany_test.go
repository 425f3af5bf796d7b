//go:build linux

package measure

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var rollingFlag = flag.Int("rolling", 0,
	"shards in TestFaultRollingMany, which does not run without it; 200 is the usual")

// busyOfMany is how many of the queues of TestFaultRollingMany have a publisher and a consumer, rateOfMany what each
// gets a second.
const (
	busyOfMany = 10
	rateOfMany = 20
)

// TestFaultRollingMany stops and starts every host of a fleet of many shards in turn, as an upgrade does, while
// messages flow through some of them: no publish fails, nothing is lost, and every host leaves and comes back in time.
func TestFaultRollingMany(t *testing.T) {
	rig.NeedsProcesses(t)
	if *rollingFlag <= 0 {
		t.Skip("takes minutes: ask for it with -rolling=200")
	}
	rig.NewRand(t)
	f := rig.NewFleet(t, 3, 0)
	c := f.Client(client.Options{PublishTimeout: time.Minute})
	names := make([]string, *rollingFlag)
	for i := range names {
		names[i] = fmt.Sprintf("rolling-%03d", i+1)
	}
	took := f.CreateQueues(c, names)
	account.Measured(t, "%d queues x 3 replicas created in %v", len(names), took.Round(time.Millisecond))
	busy := names[:min(busyOfMany, len(names))]
	books, stops := map[string]*account.Account{}, map[string][]func(){}
	for _, name := range busy {
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers"})
		a := account.New()
		books[name] = a
		stops[name] = []func(){account.PublishAt(t, c, a, name, rateOfMany),
			account.Consume(f, a, name, "workers", 1, nil)}
	}
	flow := func() {
		t.Helper()
		account.AwaitAcksOfAll(t, books, 3*rateOfMany)
	}
	// still is how long each busy queue stood still since it was last asked.
	still := func() string {
		var publish, ack durations
		for _, a := range books {
			p, k := a.Stood()
			publish, ack = append(publish, p), append(ack, k)
		}
		return fmt.Sprintf("longest time between two acknowledgements %v; between two acks %v", publish, ack)
	}
	for _, h := range f.Hosts {
		flow()
		t.Logf("before: %s", still())
		began := time.Now()
		h.Stop()
		stopped := time.Since(began)
		flow()
		account.Measured(t, "host %d of %d shards stopped within %v: over %d busy queues, %s", h.ID, len(names),
			stopped.Round(time.Millisecond), len(busy), still())
		began = time.Now()
		h.Restart()
		ready := time.Since(began)
		f.AwaitServed(h, names)
		served := time.Since(began)
		flow()
		account.Measured(t, "host %d ready after %v, all replicas there after %v: %s", h.ID,
			ready.Round(time.Millisecond), served.Round(time.Millisecond), still())
	}
	for _, name := range busy {
		stops[name][0]()
		f.AwaitFinished(name, "workers", rig.ReadyWithin)
		stops[name][1]()
		s := books[name].VerifyPart(t, name)
		require.Zero(t, s.Refused+s.Unknown, "no publish fails")
	}
	for _, name := range names {
		f.AwaitConverged(name)
	}
}
