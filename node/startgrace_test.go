package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// A host that has just started takes the others for alive. That must not keep the homes at a host that it saw end.
func TestJustStartedHostKnowsThatAnotherHasEnded(t *testing.T) {
	fleettest.Run(t, testJustStartedHostKnowsThatAnotherHasEnded)
}

func testJustStartedHostKnowsThatAnotherHasEnded(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, time.Minute)
	f.stop(0)
	f.start(0)
	young := f.nodes[0]
	peers := young.raft.Peers()
	f.eventually("host 2 is heard", func() bool { return peers.Process(2) != 0 && young.member.Alive(2) })

	f.stop(1)
	f.eventually("host 2 is seen to end", func() bool {
		alive, _ := young.raft.Alive(2)
		return !alive && peers.Lost(2)
	})
	require.False(t, young.member.Alive(2))
	require.False(t, young.member.Serves(2, f.shard))
}
