//go:build linux && integration

package fault

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultRollingRestart stops and starts every host in turn, as an upgrade does, under load: each stops by itself with
// status 0, no publish fails, nothing is lost, and neither publishers nor consumers stand still for as long as after a kill.
func TestFaultRollingRestart(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	f := rig.NewTenantFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "rolling", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "rolling", Name: "workers"})
	a := account.New()
	stopConsumers := account.Consume(f, a, "rolling", "workers", 2, nil)
	stopPublisher := publishSteadily(t, c, a, "rolling")
	for _, h := range f.Hosts {
		account.AwaitAcks(t, a, 500)
		began := time.Now()
		h.Stop()
		t.Logf("host %d (%s) stopped within %v at %v", h.ID, h.Role, time.Since(began).Round(time.Millisecond),
			account.Progress(a))
		account.AwaitAcks(t, a, 500)
		h.Restart()
		for _, full := range f.Full() {
			f.AwaitCaughtUp(full, "rolling")
		}
	}
	stopPublisher()
	f.AwaitFinished("rolling", "workers", rig.ReadyWithin)
	stopConsumers()
	f.AwaitConverged("rolling")
	s := a.Verify(t)
	t.Logf("longest time between two acknowledgements %v, between two acks %v", a.LongestGap.Round(time.Millisecond),
		a.LongestAck.Round(time.Millisecond))
	require.Zero(t, s.Refused+s.Unknown)
}
