package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestDeleteAtAHostThatIsBehind(t *testing.T) { fleettest.Run(t, testDeleteAtAHostThatIsBehind) }

func testDeleteAtAHostThatIsBehind(t *testing.T) {
	f := openFaultFleet(t, threeFull, time.Minute)
	_, leader, _, _ := f.nodes[0].raft.Leader(catalog.ShardID)
	ahead, behind := f.nodes[f.indexOf(leader)], f.nodes[leader%3]
	f.createQueue("again", queue.QueueOptions{})
	f.describeAt(behind, "again")
	f.deaf(behind.id, faultnet.Rule{Delay: 200 * time.Millisecond})

	require.NoError(t, ahead.DeleteQueue(f.ctx, "q"))
	err := behind.DeleteQueue(f.ctx, "q")
	require.True(t, code.Is(err, code.UnknownQueue), "%v", err)

	require.NoError(t, ahead.DeleteQueue(f.ctx, "again"))
	create := &catalog.CreateQueue{OperationID: 1, Tenant: testTenant, Name: "again", Replicas: 3}
	_, err = ahead.member.Change(f.ctx, create)
	require.NoError(t, err)
	require.NoError(t, behind.DeleteQueue(f.ctx, "again"))
	require.Empty(t, ahead.member.FreshView(f.ctx).Queues(testTenant), "the newer queue of that name is deleted")
}
