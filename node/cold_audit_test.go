package node

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
)

func checking(full int, interval, scrubInterval time.Duration) layoutOf {
	return layoutOf{full: full, witnesses: 3 - full, config: func(c *Config) {
		c.AntiEntropy.Interval, c.AntiEntropy.ScrubInterval = interval, scrubInterval
	}}
}

// checkedAgain waits until the running hosts have compared and scrubbed their replicas of some shards once more.
func (f *faultFleet) checkedAgain(shards ...uint64) {
	since := time.Now()
	for _, n := range f.full() {
		for _, shard := range shards {
			f.eventually("a comparison and a scrub", func() bool {
				h, _ := n.audit.History(shard)
				return h.Compared.After(since) && h.Scrubbed.After(since)
			})
		}
	}
}

func (f *faultFleet) keysOn(n *Node) (keys *store.Shard) {
	f.eventually("the replica has a state", func() (ok bool) {
		keys, ok = auditHost{n}.stored(f.shard)
		return ok
	})
	return keys
}

// storedMessage returns the record of the first message of q, or nil.
func (f *faultFleet) storedMessage(n *Node) []byte {
	value, _, _ := f.keysOn(n).Get(firstMessageKey)
	return value
}

// forgeMessage gives the first message of q another record with a valid checksum, and returns the right record.
func (f *faultFleet) forgeMessage(n *Node) (right []byte) {
	keys, right := f.keysOn(n), f.storedMessage(n)
	b := keys.NewBatch()
	b.Set(firstMessageKey, forgePair(slices.Clone(right)))
	require.NoError(f, keys.Commit(b))
	return right
}

var firstMessageKey = binary.BigEndian.AppendUint64([]byte{2}, 1)

func TestColdReplicasAreChecked(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)

	run("without a wake or a file, also with a host down", checking(3, time.Second, time.Second), func(f *faultFleet) {
		shards := []uint64{f.shard}
		for _, p := range f.createQueue("wide", queue.QueueOptions{Partitions: 3}).Partitions {
			shards = append(shards, p.Shard)
		}
		_, err := f.clientOf(testTenant).CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "wide", Name: "g"})
		require.NoError(f, err)
		unborn := f.createQueue("unborn", queue.QueueOptions{}).Partitions[0].Shard
		f.send("q", 1, queue.Message{})
		f.withoutWake(func() {
			f.checkedAgain(shards...)
			for _, c := range f.configs {
				f.eventually("no record is left", func() bool {
					files, _ := filepath.Glob(filepath.Join(c.Data, checksDir, "*.json"))
					return len(files) == 0
				})
			}
		})
		f.stop(0)
		f.withoutWake(func() { f.checkedAgain(shards...) })
		p := f.full()[0].member.Placement(unborn)
		require.True(f, p.Unborn())
	})

	run("a forged record is outvoted and healed", checking(3, time.Second, time.Hour), func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		f.cools()
		n := f.full()[1]
		right := f.forgeMessage(n)
		f.eventually("the heal", func() bool { return slices.Equal(right, f.storedMessage(n)) })
		f.cools()
		require.Equal(f, "message 1", f.take("q"))
	})

	run("a dispute waits for the operator", checking(2, time.Second, time.Hour), func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		f.cools()
		n := f.full()[1]
		old := f.replicaID(n)
		f.forgeMessage(n)
		namesTheKey := func() bool {
			diff, err := checks{n}.Diff(f.ctx, f.shard)
			return err == nil && len(diff.Differences) == 1 && slices.Equal(firstMessageKey, diff.Differences[0].Key)
		}
		f.eventually("the dispute", func() bool { return n.raft.Standing(f.shard, old).Disputed && namesTheKey() })
		f.eventually("the rebuild is accepted", func() bool { return n.RebuildReplica(f.ctx, f.shard, n.id) == nil })
		f.awaitSuccessor(n, old)
		f.cools()
		f.eventually("the evidence outlasts the stop", namesTheKey)
		require.Equal(f, "message 1", f.take("q"))
	})

	run("an operator releases what was quarantined while cold", checking(2, time.Hour, time.Hour), func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		operator, first, second := f.clientOf(testTenant), f.full()[0], f.full()[1]
		release := func(n *Node) {
			f.eventually("a release", func() bool { return operator.ReleaseReplica(f.ctx, "q", 0, n.id) == nil })
		}
		f.withoutWake(func() { release(first) })
		for _, n := range f.full() {
			require.NoError(f, n.raft.Quarantine(f.shard, f.replicaID(n), 1, "outvoted", false))
		}
		for _, n := range f.full() {
			f.eventually("the partition halts", func() bool {
				_, _, err := n.Browse(f.ctx, api.Browse{Queue: "q"})
				require.Error(f, err)
				return strings.Contains(err.Error(), "tierq shard release")
			})
		}
		release(first)
		require.Equal(f, "message 1", f.take("q"))
		release(second)
		f.cools()
		f.requireEqual()
	})

	run("a flipped bit is found and healed", checking(2, time.Hour, time.Second), func(f *faultFleet) {
		body := make([]byte, 8000)
		_, _ = rand.NewChaCha8([32]byte{}).Read(body)
		f.send("q", 1, queue.Message{Body: body})
		f.cools()
		n := f.full()[0]
		f.awaitWholeValues(n, f.shard)
		f.keysOn(n).Sync()
		before := f.keysOn(n).Incarnation()
		spoil(f.T, n, body, oneBit)
		f.eventually("the heal", func() bool { return f.keysOn(n).Incarnation() != before })
		f.cools()
		require.Equal(f, string(body), f.take("q"))
	})

	run("an operator checks and rebuilds", checking(2, time.Hour, time.Hour), func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		f.cools()
		var round swarm.Report
		f.atSomeHost("a check", func(_ context.Context, n *Node) error {
			begun, err := n.beginCheck(f.shard)
			if err == nil {
				round, _ = n.audit.Await(f.ctx, f.shard, begun.Round)
			}
			return err
		})
		require.Equal(f, swarm.VerdictEqual, round.Verdict, "%+v", round)
		f.cools()
		f.atSomeHost("a digest", func(ctx context.Context, n *Node) error {
			_, err := n.Digest(ctx, "q", 0)
			return err
		})
		f.cools()
		n := f.full()[0]
		old := f.replicaID(n)
		require.NoError(f, f.clientOf("").RebuildReplica(f.ctx, f.shard, n.id))
		f.awaitSuccessor(n, old)
		f.requireEqual()
	})
}
