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

// TestFaultCutPackets loses the packets that a leader sends to the other hosts, then those that they send to one, under load: another
// host leads, clients go on, and nothing that was acknowledged is lost. Clients reach every host all the time.
func TestFaultCutPackets(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	l := rig.NewLAN(t)
	f := l.LayFleet(3)
	f.StartAll()
	c := f.Client(client.Options{PublishTimeout: 60 * time.Second})
	f.CreateQueue(c, "cut", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "cut", Name: "g", Config: &tierqv1.GroupConfig{LeaseMs: 3000}})
	a := account.New()
	stopConsumers := account.Consume(f, a, "cut", "g", 2,
		func(*client.Delivery) (account.Ending, error) { return account.Acked, nil })
	stopPublisher := account.PublishAt(t, c, a, "cut", 300)
	account.AwaitProgress(t, a, 100)
	for _, direction := range []string{"egress", "ingress"} {
		old := f.LeaderHost("cut")
		began := time.Now()
		for _, h := range f.Hosts {
			switch {
			case h == old:
			case direction == "egress":
				l.CutOneWay(old, h)
			default:
				l.CutOneWay(h, old)
			}
		}
		next := awaitOtherLeader(f, "cut", old)
		took := time.Since(began)
		account.AwaitProgress(t, a, 100)
		account.AwaitAcks(t, a, 100)
		account.Measured(t, "cut of the %s of the leader's host: another host leads after %v", direction,
			took.Round(time.Millisecond))
		l.Heal()
		for _, h := range f.Hosts {
			f.AwaitCaughtUp(h, "cut")
		}
		f.AwaitTwoCopies("cut")
		t.Logf("host %d led, then host %d", old.ID, next)
	}
	account.AwaitProgress(t, a, 100)
	stopPublisher()
	g := f.AwaitFinished("cut", "g", rig.ReadyWithin)
	stopConsumers()
	f.AwaitConverged("cut")
	s := a.Verify(t)
	require.Zero(t, s.Refused+s.Unknown)
	require.EqualValues(t, s.Acknowledged, g.Counters.Assigned)
	require.EqualValues(t, s.Acknowledged, g.Counters.Acked)
}

// awaitOtherLeader waits until the other hosts agree on a leader that is not the old one.
func awaitOtherLeader(f *rig.Fleet, queue string, old *rig.Host) (leader uint64) {
	f.T.Helper()
	rig.Eventually(f.T, rig.ReadyWithin, "the other hosts have another leader", func() error {
		leader = 0
		for _, h := range f.Hosts {
			if h == old {
				continue
			}
			q, err := h.Describe(queue)
			if err != nil {
				return err
			}
			at := q.Partitions[0].LeaderHost
			if at == 0 || at == old.ID || leader != 0 && at != leader {
				return rig.ErrNotYet
			}
			leader = at
		}
		return nil
	})
	return leader
}
