package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
)

// TestCreatedIsServed: who has created a queue, at a host that has a replica, is told of its replicas and its leader.
func TestCreatedIsServed(t *testing.T) { fleettest.Run(t, testCreatedIsServed) }

func testCreatedIsServed(t *testing.T) {
	onOneFleet(t, 90*time.Second, map[string]func(*adminFleet){"created": func(f *adminFleet) {
		for i := range 5 {
			for _, n := range f.d.Nodes[:2] {
				q, created, err := n.CreateQueue(f.ctx, api.CreateQueue{Name: fmt.Sprintf("created-%d-%d", i, n.id)})
				require.NoError(t, err)
				require.True(t, created)
				require.Len(t, q.Partitions, 1)
				require.Len(t, q.Partitions[0].Replicas, 3, "queue %d at host %d", i, n.id)
				require.NotZero(t, q.Partitions[0].LeaderHost)
			}
		}
	}})
}

// A create answers before its caller's time ends, also if the new partition finds no leader.
func TestCreateAnswersInTime(t *testing.T) { fleettest.Run(t, testCreateAnswersInTime) }

func testCreateAnswersInTime(t *testing.T) {
	f := openFaultFleet(t, withWitness, 5*time.Minute)
	f.awaitHealthy()
	n := f.awaitLeader(nil)
	f.everywhere(faultnet.Rule{Cut: true, Only: func(m raftpb.MessageType) bool { return m == raftpb.RequestVote }})

	ctx, cancel := context.WithTimeout(f.ctx, 5*time.Second)
	defer cancel()
	q, created, err := n.CreateQueue(ctx, api.CreateQueue{Name: "leaderless"})
	require.NoError(t, err)
	require.True(t, created)
	require.Zero(t, q.Partitions[0].LeaderHost)
	require.NoError(t, ctx.Err(), "the caller has given up")
}
