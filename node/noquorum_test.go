package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestPublishesHearOfALostQuorum(t *testing.T) { fleettest.Run(t, testPublishesHearOfALostQuorum) }

func testPublishesHearOfALostQuorum(t *testing.T) {
	f := openFaultFleet(t, withWitness, 5*time.Minute)
	f.awaitHealthy()
	leader, other := f.awaitLeader(nil), f.follower()
	publish := func(queued func()) error {
		ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
		defer cancel()
		one := queue.Publish{Messages: []queue.Message{{Body: []byte("m")}}}
		_, err := leader.Publish(ctx, api.Publish{Queue: "q", Publish: one, Queued: queued})
		return err
	}
	publishLater := func() <-chan error {
		outcome, queued := make(chan error, 1), make(chan struct{})
		go func() { outcome <- publish(func() { close(queued) }) }()
		select {
		case <-queued:
		case err := <-outcome:
			f.Fatalf("the publish has not waited: %v", err)
		}
		return outcome
	}
	require.NoError(t, publish(nil))
	epoch := leader.member.Leadership(f.shard).Term

	f.deaf(leader.id, faultnet.Rule{Cut: true})
	began := time.Now()
	proposed, waiting := publishLater(), publishLater()
	requireReadOnly(t, <-waiting)
	unknown := code.Of(<-proposed)
	require.Equal(t, code.QuorumLost, unknown.Code)
	require.Equal(t, code.EffectMaybe, unknown.Effect)
	require.Less(t, time.Since(began), 4*time.Second, "nothing waits for the proposal's deadline")

	otherHost, _ := leader.member.View().Host(other.id)
	f.stop(int(other.id) - 1)
	f.stop(2)
	f.net.Heal()
	f.eventually("nobody leads", func() bool { _, _, _, ok := leader.raft.Leader(f.shard); return !ok })
	for range 3 {
		ctxtime.Sleep(f.ctx, partition.LeaderHold)
		e := requireReadOnly(t, publish(nil))
		require.Equal(t, otherHost.ClientAddr, e.LeaderAPI, "older clients move on only to an address")
		require.GreaterOrEqual(t, leader.member.Leadership(f.shard).Term, epoch)
	}
	require.NotZero(t, leader.Fleet().CatalogTerm)
}

func requireReadOnly(t *testing.T, err error) *code.Error {
	t.Helper()
	var e *code.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, code.ReadOnlyDegraded, e.Code, "%v", err)
	require.Equal(t, code.EffectNone, e.Effect)
	return e
}
