package node

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

// The changes that spoil makes. The polynomial of CRC-32C leaves all checksums as they are.
var (
	oneBit       = []byte{1}
	passesForOne = []byte{0xf1, 0x76, 0xec, 0x05, 0x01, 0, 1}
)

// spoil changes the middle of a body in a host's table files.
func spoil(t *testing.T, n *Node, body, change []byte) {
	tables, err := filepath.Glob(filepath.Join(n.cfg.Data, "state", "*.sst"))
	require.NoError(t, err)
	middle := bytes.Clone(body[len(body)/2:][:32])
	for _, path := range tables {
		content, _ := os.ReadFile(path)
		if at := bytes.Index(content, middle); at >= 0 {
			for i := range change {
				middle[i] ^= change[i]
			}
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = file.WriteAt(middle, int64(at))
			require.NoError(t, errors.Join(err, file.Close()))
			return
		}
	}
	t.Fatalf("no table of host %d holds the body", n.id)
}

// repairLastBlock makes the store repair a shard's last block, by the removal of the keys right behind that block.
func repairLastBlock(t *testing.T, shard *store.Shard) {
	require.True(t, store.IsDamaged(shard.Scrub(nil)))
	_, err := shard.Stage()
	require.NoError(t, errors.Join(err, shard.DropStage()))
	require.NoError(t, shard.Scrub(nil))
}

func (f *faultFleet) sawEvent(n *Node, name string) bool {
	found, _ := n.events.Since(0, 1, func(e *event.Event) bool { return e.Name == name && e.Shard == f.shard })
	return len(found) > 0
}

func TestRepairedBlockIsCompared(t *testing.T) {
	for name, change := range map[string][]byte{"right": oneBit, "false": passesForOne} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := openRotFleet(t, layoutOf{full: 2})
			n := f.awaitLeader(nil)
			spoil(t, n, rotMessages()[len(rotMessages())-1].Body, change)
			repairLastBlock(t, f.stateOn(n).Shard())
			f.awaitEvent(n, "replica-repaired")
			if name == "false" {
				healed := false // A compaction may meet the damage before the repair, and so start a heal.
				f.eventually("a dispute or a heal", func() bool {
					healed = f.sawEvent(n, "catch-up-switched")
					return healed || n.raft.Standing(f.shard, f.replicaID(n)).Disputed
				})
				if healed {
					f.requireEqual()
					f.requireMessages()
					return
				}
				require.NotEqual(t, f.replicaID(n), n.raft.ServingSide(f.shard), "the other copy serves")
				require.True(t, n.raft.Withheld(f.shard, n.id))
				return
			}
			f.awaitEvent(n, "catch-up-proven")
			f.requireEqual()
			f.requireMessages()
		})
	}
}

func TestRepairedReplicaWaitsForTheOtherCopy(t *testing.T) {
	fleettest.Run(t, testRepairedReplicaWaitsForTheOtherCopy)
}

func testRepairedReplicaWaitsForTheOtherCopy(t *testing.T) {
	f := openRotFleet(t, layoutOf{full: 2})
	id := f.replicaID(f.nodes[0])
	f.stop(1)
	spoil(t, f.nodes[0], rotMessages()[len(rotMessages())-1].Body, oneBit)
	repairLastBlock(t, f.stateOn(f.nodes[0]).Shard())

	f.stop(0)
	f.start(0)
	n := f.nodes[0]
	f.publishBatch(2, []queue.Message{{Body: []byte("served by the only copy")}})
	require.True(t, n.raft.Standing(f.shard, id).Unproven)
	f.start(1)
	f.eventually("the proof", func() bool { return n.raft.Standing(f.shard, id) == host.Standing{} })
	f.requireEqual()
}

// storeBody creates a queue on a single server, and brings one random body into a table file.
func (g *growing) storeBody(name string, size int) (body []byte, shard uint64) {
	q, err := g.c.CreateQueue(g.ctx, &tierqv1.CreateQueueRequest{Name: name})
	require.NoError(g, err)
	body = make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{name[0]}).Read(body)
	_, err = g.c.Publish(g.ctx, name, client.Message{Body: body})
	require.NoError(g, err)
	return body, q.Queue.Partitions[0].Shard
}

func (g *growing) shard(id uint64) *store.Shard {
	m, runs := auditHost{g.first}.machine(id)
	require.True(g, runs)
	return m.Shard()
}

func TestRepairOnASingleServerWaitsForTheOperator(t *testing.T) {
	fleettest.Run(t, testRepairOnASingleServerWaitsForTheOperator)
}

func testRepairOnASingleServerWaitsForTheOperator(t *testing.T) {
	g := newGrowing(t)
	body, kept := g.storeBody("kept", 1000)
	_, deleted := g.storeBody("deleted", 1000)
	g.shard(deleted).Sync()
	spoil(t, g.first, body, oneBit)
	require.True(t, store.IsDamaged(g.shard(deleted).Scrub(nil)))
	require.NoError(t, g.c.DeleteQueue(g.ctx, "deleted"))
	fleettest.Await(t, func() bool { return len(g.first.raft.Unproven()) > 0 && g.shard(kept).Scrub(nil) == nil })

	got, err := g.c.Receive(g.ctx, "kept", "", client.ReceiveOptions{Wait: 20 * time.Second})
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.Equal(t, body, got[0].Body)
	status, err := g.c.CheckStatus(g.ctx, "kept", 0)
	require.NoError(t, err)
	require.Equal(t, "unproven", status.Replicas[0].Standing)
	require.Contains(t, g.first.withProofs(nil)[0].Reason, "`tierq shard release kept/0 --host 1 --yes`")
	require.NoError(t, g.c.ReleaseReplica(g.ctx, "kept", 0, g.first.id))
	require.Empty(t, g.first.raft.Unproven())
}

func TestDamagedLargeMessageIsNotAnEmptyQueue(t *testing.T) {
	fleettest.Run(t, testDamagedLargeMessageIsNotAnEmptyQueue)
}

func testDamagedLargeMessageIsNotAnEmptyQueue(t *testing.T) {
	g := newGrowing(t)
	body, shard := g.storeBody("q", 1<<20)
	_, err := g.c.CreateGroup(g.ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})
	require.NoError(t, err)
	require.NoError(t, g.first.stop())
	spoil(t, g.first, body, oneBit)
	g.first = g.add(g.first.cfg)

	for _, wait := range []time.Duration{3 * time.Second, client.NoWait} {
		_, err = g.c.Receive(g.ctx, "q", "g", client.ReceiveOptions{Wait: wait})
		require.True(t, code.Of(err).IsUnreadable(), "%v", err)
	}
	require.Len(t, g.first.raft.Damaged(), 1)
	require.Equal(t, shard, g.first.raft.Damaged()[0].Shard)
	_, err = g.c.DescribeQueue(g.ctx, "q")
	require.NoError(t, err)
	require.NoError(t, g.first.stop())
}
