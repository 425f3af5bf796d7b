package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
)

// TestPublishIsHeldForALeader: a publish that finds the leader's host gone is held, by the host that takes it, until there is another leader; where
// none can be, it is refused at once.
func TestPublishIsHeldForALeader(t *testing.T) { fleettest.Run(t, testPublishIsHeldForALeader) }

func testPublishIsHeldForALeader(t *testing.T) {
	f := openFaultFleet(t, withWitness, 90*time.Second)
	f.awaitHealthy()
	leader := f.awaitLeader(nil)
	other := f.follower()
	publish := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(f.ctx, timeout)
		defer cancel()
		_, err := other.Publish(ctx, api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{Body: []byte("m")}}}})
		return err
	}
	f.stop(int(leader.id) - 1)
	f.eventually("its end is noticed", func() bool { return !other.Alive(leader.id) })
	require.NoError(t, publish(60*time.Second))

	f.stop(2) // the witness
	f.eventually("nobody leads", func() bool { _, _, _, ok := other.raft.Leader(f.shard); return !ok })
	begun := time.Now()
	requireReadOnly(t, publish(20*time.Second))
	require.Less(t, time.Since(begun), partition.LeaderHold, "no election can succeed")
	for range 1000 { // half an hour, if each were held
		requireReadOnly(t, publish(20*time.Second))
	}
	f.start(2)
	f.eventually("somebody leads", func() bool { _, _, _, ok := other.raft.Leader(f.shard); return ok })
	require.NoError(t, publish(60*time.Second))
}
