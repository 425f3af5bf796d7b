package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

// A host that has restarted during another's outage has no report of that host's version.
func TestNewQueueTakesTheNewestLevelWithAHostDown(t *testing.T) {
	fleettest.Run(t, testNewQueueTakesTheNewestLevelWithAHostDown)
}

func testNewQueueTakesTheNewestLevelWithAHostDown(t *testing.T) {
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1}, 2*time.Minute)
	f.eventually("the catalog has its level", func() bool {
		return f.nodes[0].raft.Catalog().Reached(catalog.LevelKeep)
	})
	require.NoError(t, f.nodes[1].Close())
	f.stop(1)
	f.stop(0)
	f.start(0)

	n := f.nodes[0]
	f.eventually("the queue is created", func() bool {
		_, _, err := n.CreateQueue(f.ctx, api.CreateQueue{Name: "new", OperationID: 1})
		return err == nil
	})
	f.eventually("the first group is created", func() bool {
		_, err := n.CreateGroup(f.ctx, api.CreateGroup{Queue: "new", Name: "g", OperationID: 2})
		return err == nil
	})
	_, part, err := n.member.PartitionOfGroups(f.ctx, "new", nil)
	require.NoError(t, err)
	require.EqualValues(t, queue.MaxFormatLevel(), part.State().Meta().FormatLevel)
}
