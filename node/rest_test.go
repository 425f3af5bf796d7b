package node

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue"
)

// Background work that feeds itself shows as traffic that stays high after the trouble that began it.
func TestIdleTrafficReturnsToItsLevel(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	for name, l := range map[string]layoutOf{
		"five hosts":  {full: 5},
		"cold queues": {full: 3, witnesses: 1, config: coolsAtOnce},
	} {
		t.Run(name, func(t *testing.T) {
			fleettest.RunOnNet(t, func(t *testing.T, net *memnet.Net) {
				idleTrafficReturns(openFaultFleet(t, l, 10*time.Minute), net)
			})
		})
	}
}

func idleTrafficReturns(f *faultFleet, net *memnet.Net) {
	idleWrites := func(when string) int {
		const window = 6
		time.Sleep(2 * sleepAfter)
		before := net.Writes()
		time.Sleep(window * time.Second)
		perSecond := (net.Writes() - before) / window
		f.Logf("%s: %d writes a second", when, perSecond)
		return perSecond
	}
	for i := range 4 {
		name := fmt.Sprint("q", i)
		f.createQueue(name, queue.QueueOptions{})
		f.createGroup(name)
		f.send(name, 1, queue.Message{})
	}
	bound := idleWrites("at first") * 5 / 4

	for i, c := range f.configs {
		port := netip.MustParseAddrPort(c.Self().Peer).Port()
		net.SetDelay(memnet.Link{Port: port}, time.Duration(5+3*i)*time.Millisecond)
	}
	for i := range 3 {
		f.stop(i)
		f.send("q0", queue.Seq(2+i), queue.Message{})
		f.start(i)
		require.NoError(f, f.nodes[i].AwaitReady(f.ctx))
	}
	require.Less(f, idleWrites("after restarts"), bound)

	f.deaf(1, faultnet.Rule{Cut: true})
	time.Sleep(3 * time.Second)
	f.net.Heal()
	f.stop(1)
	f.take("q1")
	require.Less(f, idleWrites("after a cut, and with a host down"), bound)
}
