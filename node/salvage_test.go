package node

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// publishTo stores one message in a partition, through whichever host leads.
func (f *faultFleet) publishTo(name string, partition uint32, seq queue.Seq, m queue.Message) {
	m.Seq = seq
	f.atSomeHost("a publish", func(ctx context.Context, n *Node) error {
		_, err := n.Publish(ctx, api.Publish{Queue: name, Partition: &partition, Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerClient, ID: 77}, Messages: []queue.Message{m},
		}})
		return err
	})
}

// salvage recovers from the first host.
func (f *faultFleet) salvage(others ...string) (dir, warnings string, _ error) {
	plan, err := backup.OpenPlan(f.configs[0].Data, others, testTenant, nil)
	require.NoError(f, err)
	defer func() { require.NoError(f, plan.Close()) }()
	for _, s := range plan.Shards {
		warnings += s.Warning()
	}
	dir = filepath.Join(f.TempDir(), "salvage")
	_, err = plan.Save(dir, nil)
	return dir, warnings, err
}

func (f *faultFleet) restored(dir, name, as string) *tierqv1.Queue {
	f.restoreAs(dir, name, as)
	q, err := f.clientOf(testTenant).DescribeQueue(f.ctx, as)
	require.NoError(f, err)
	return q
}

func TestForcedRecoverySavesEveryPartitionThatItCan(t *testing.T) {
	run := coldCases(t)

	run("born during the outage", withWitness, func(f *faultFleet) {
		f.createQueue("two", queue.QueueOptions{Partitions: 2})
		f.createQueue("unused", queue.QueueOptions{TTLMs: queue.Day})
		for seq := range queue.Seq(5) {
			f.publishTo("two", 0, seq+1, queue.Message{})
		}
		f.cools()
		f.stop(0)
		f.publishTo("two", 1, 1, queue.Message{})
		f.publishTo("unused", 0, 1, queue.Message{})
		f.stop(1)
		f.stop(2)

		alone, warnings, err := f.salvage(f.configs[2].Data)
		require.NoError(f, err)
		require.Contains(f, warnings, "recovered EMPTY")
		both, warnings, err := f.salvage(f.configs[1].Data, f.configs[2].Data)
		require.NoError(f, err)
		require.Empty(f, warnings)

		for i := range f.configs {
			f.start(i)
		}
		require.EqualValues(f, 5, f.restored(alone, "two", "a").Messages)
		require.EqualValues(f, queue.Day, f.restored(alone, "unused", "b").Options.TtlMs)
		require.EqualValues(f, 6, f.restored(both, "two", "c").Messages)
	})

	run("damaged", withWitness, func(f *faultFleet) {
		two := f.createQueue("two", queue.QueueOptions{Partitions: 2})
		_, err := f.clientOf(testTenant).CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
			Queue: "two", Name: "g", Config: &tierqv1.GroupConfig{Fair: true},
		})
		require.NoError(f, err)
		body := make([]byte, 100<<10)
		random := rand.NewChaCha8([32]byte{})
		var middle []byte
		for seq := range queue.Seq(5) {
			_, _ = random.Read(body)
			if f.publishTo("two", 1, seq+1, queue.Message{Body: bytes.Clone(body)}); seq == 2 {
				middle = bytes.Clone(body[1000:1032])
			}
		}
		f.publishTo("two", 0, 1, queue.Message{})
		f.cools()
		for _, shard := range two.Partitions {
			f.awaitWholeValues(f.nodes[0], shard.Shard)
		}
		f.stop(0)
		replaceInTables(f.T, f.configs[0].Data, middle, bytes.Repeat([]byte("?"), len(middle)))
		dir, _, err := f.salvage()
		require.ErrorContains(f, err, "partition 1 is damaged")

		replaceInTables(f.T, f.configs[0].Data, bytes.Repeat([]byte("?"), len(middle)), middle)
		f.start(0)
		q := f.restored(dir, "two", "a")
		require.EqualValues(f, 1, q.Messages)
		require.Len(f, q.Groups[0].Partitions, 2, "the empty partition has the group")
	})
}

func replaceInTables(t *testing.T, data string, old, with []byte) {
	tables, err := filepath.Glob(filepath.Join(data, "state", "*.sst"))
	require.NoError(t, err)
	for _, name := range tables {
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(name, bytes.ReplaceAll(b, old, with), 0o600))
	}
}
