package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

// rebuildFollower wipes a follower's replica and waits for the next one.
func (f *faultFleet) rebuildFollower() *Node {
	n := f.follower()
	old := f.replicaID(n)
	f.eventually("the rebuild begins", func() bool {
		return f.replicaID(n) != old || n.RebuildReplica(f.ctx, f.shard, n.id) == nil
	})
	f.awaitSuccessor(n, old)
	return n
}

// A snapshot that is streamed while entries are applied must hold the state of exactly its index. Otherwise the
// replica that installs the snapshot applies an entry twice, or never.
func TestReplicaInstalledUnderLoadIsEqual(t *testing.T) {
	fleettest.Run(t, testReplicaInstalledUnderLoadIsEqual)
}

func testReplicaInstalledUnderLoadIsEqual(t *testing.T) {
	f := openComparedFleet(t, layoutOf{full: 3, adjust: func(c *host.Config) { c.SnapshotEntries = 100 }})
	f.group("g", f.awaitLeader(nil))
	f.atSomeHost("a group that keeps every message in the state", func(ctx context.Context, n *Node) error {
		_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "unread", OperationID: 2})
		return err
	})
	load := startTraffic(f, "g")
	for _, n := range f.full() {
		f.eventually("the log is cut", func() bool { return f.stateOn(n).Meta().Applied > 300 })
	}
	for installs := 0; installs < 2; {
		n := f.rebuildFollower()
		if f.stateOn(n).Shard().Incarnation() > 1 {
			installs++
		}
		f.atSomeHost("the new replica leads", func(ctx context.Context, at *Node) error {
			return at.MoveLeader(ctx, f.shard, n.id)
		})
		load.goesOn()
		f.requireEqual()
	}
	load.end()
}

// Ties are where a map's order or a host's own clock would show: many messages become due, expire, lose their lease
// and die at one time, on hosts whose clocks differ. At the end a new replica computes everything again from the log.
func TestReplicasBreakTiesAlike(t *testing.T) { fleettest.Run(t, testReplicasBreakTiesAlike) }

func testReplicasBreakTiesAlike(t *testing.T) {
	f := openComparedFleet(t, layoutOf{full: 3, adjust: func(c *host.Config) {
		ahead, zone := time.Duration(c.HostID)*200*time.Millisecond, time.FixedZone("", int(c.HostID)*3600)
		c.WallClock = func() time.Time { return time.Now().Add(ahead).In(zone).Round(0) }
	}})
	f.atSomeHost("a group", func(ctx context.Context, n *Node) error {
		config := queue.GroupConfig{LeaseMs: 300, RecordAfterMs: 50, MaxAttempts: 2, DelaysMs: []uint64{10}}
		config.EnsureDefaults()
		_, err := n.CreateGroup(ctx, api.CreateGroup{Queue: "q", Name: "g", Config: config, OperationID: 1})
		return err
	})
	counters := func() queue.GroupCounters {
		g, _ := f.stateOn(f.full()[0]).GroupByName("g")
		return g.Counters
	}
	soon := queue.Stamp(time.Now().Add(1500 * time.Millisecond).UnixMilli())
	f.publishBatch(1, tiedMessages("expiring", 0, soon))
	f.requireEqual()
	f.eventually("a hundred expire", func() bool { return counters().Expired == 100 })
	f.publishBatch(2, tiedMessages("due", soon+1000, 0))
	f.publishBatch(3, tiedMessages("plain", 0, 0))
	f.publishBatch(4, tiedMessages("plain", 0, 0)) // duplicates
	f.eventually("all leases run out twice", func() bool {
		for _, n := range f.full() { // only the home answers
			_, _, _ = n.Receive(f.ctx, api.Receive{
				Queue: "q", Group: "g", Max: 100, MaxBytes: 1 << 20, Wait: 100 * time.Millisecond,
			})
		}
		f.requireEqual()
		return counters().Dead == 200
	})
	f.atSomeHost("a redrive", func(ctx context.Context, n *Node) error {
		_, err := n.RedriveDead(ctx, api.Dead{Queue: "q", Group: "g", Limit: 100})
		return err
	})
	f.atSomeHost("a purge", func(ctx context.Context, n *Node) error {
		_, err := n.PurgeQueue(ctx, api.PurgeQueue{Queue: "q", To: 150, OperationID: 2})
		return err
	})
	f.requireEqual()
	n := f.rebuildFollower()
	f.requireEqual()
	require.EqualValues(t, 1, f.stateOn(n).Shard().Incarnation(), "the state came from the log")
	require.EqualValues(t, 50, counters().Purged)
}

// tiedMessages returns a hundred messages with ten headers, which differ only in their dedup ids.
func tiedMessages(name string, visibleAt, expiresAt queue.Stamp) (list []queue.Message) {
	m := queue.Message{Body: []byte(name), VisibleAt: visibleAt, ExpiresAt: expiresAt}
	for i := range 10 {
		m.Headers = append(m.Headers, queue.Header{Name: fmt.Sprint("h", i), Value: m.Body})
	}
	for i := range 100 {
		m.DedupID = fmt.Append(nil, name, i)
		list = append(list, m)
	}
	return list
}
