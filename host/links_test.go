package host

import (
	"slices"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
)

// awaitCut waits until every host knows these cut links and no others.
func (f *testFleet) awaitCut(want ...Link) {
	f.t.Helper()
	for _, h := range f.hosts {
		eventually(f.t, "every host knows the cut links", func() bool { return slices.Equal(want, h.CutLinks()) })
	}
}

// One direction of one Raft link is cut. Hosts that never sleep send pulses too, or they would look cut.
func TestEveryHostKnowsACutRaftLink(t *testing.T) {
	fleettest.Run(t, testEveryHostKnowsACutRaftLink)
}

func testEveryHostKnowsACutRaftLink(t *testing.T) {
	f, network := newTestFleet(t, 2, 1), faultnet.New(1)
	f.tune = func(c *Config) { c.Faults, c.NoSleep = network, c.HostID == 2 }
	f.startAll()
	network.Set(1, 3, faultnet.Rule{Cut: true, Only: func(raftpb.MessageType) bool { return true }})
	f.awaitCut(Link{1, 3, RaftPort})
	reach := func(from uint64) (reached [3]bool) {
		for i := range reached {
			reached[i] = f.hosts[from].Reachable(uint64(i + 1))
		}
		return reached
	}
	eventually(t, "both ends know, and the third host reaches both", func() bool {
		return reach(1) == [3]bool{true, true, false} && reach(2) == [3]bool{true, true, true} &&
			reach(3) == [3]bool{false, true, true}
	})

	network.Heal()
	f.awaitCut()
	f.stop(3)
	eventually(t, "a host that is down is not reachable", func() bool { return !f.hosts[1].Reachable(3) })
	f.awaitCut()
}
