package node

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/parallel"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func (f *faultFleet) clientOf(tenant string) *client.Client {
	return newClient(f.T, &Dev{Nodes: f.running()}, client.Options{Tenant: tenant})
}

func (f *faultFleet) backups(base string) backup.Fleet {
	return backup.Fleet{Base: base, As: func(_ context.Context, tenant string, do func(backup.Client) error) error {
		return do(f.clientOf(tenant))
	}}
}

// saveAll returns the directory of a verified backup, and its partitions by TENANT/QUEUE.
func (f *faultFleet) saveAll(base string) (dir string, saved map[string][]backup.Partition) {
	dir = filepath.Join(f.TempDir(), "backup")
	_, err := f.backups(base).SaveAll(f.ctx, dir, nil)
	require.NoError(f, err)
	return dir, f.verified(dir)
}

func (f *faultFleet) verified(dir string) map[string][]backup.Partition {
	m, err := backup.Verify(dir, nil)
	require.NoError(f, err)
	saved := map[string][]backup.Partition{}
	for _, q := range m.Queues {
		saved[backup.FullName(q.Tenant, q.Name)] = q.Partitions
	}
	return saved
}

func (f *faultFleet) restoreAs(dir, queueName, as string) {
	fleet := f.backups("")
	fleet.Tenant = testTenant
	_, err := fleet.Restore(f.ctx, dir, backup.RestoreOptions{FromTenant: fleet.Tenant, Queue: queueName, As: as})
	require.NoError(f, err)
}

func TestColdQueuesAreBackedUp(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)

	run("without a wake or a birth", layoutOf{full: 2, witnesses: 1}, func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		f.createQueue("unborn", queue.QueueOptions{Partitions: 3})
		f.createQueue("late", queue.QueueOptions{})
		other := f.clientOf("other")
		require.NoError(f, f.clientOf("").PutTenant(f.ctx, &tierqv1.Tenant{Name: "other"}))
		_, err := other.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: "theirs", Partitions: 2})
		require.NoError(f, err)
		_, err = other.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "theirs", Name: "g"})
		require.NoError(f, err)

		var base string
		f.withoutWake(func() {
			var saved map[string][]backup.Partition
			base, saved = f.saveAll("")
			require.NotZero(f, saved["other/theirs"][1].Keys)
			require.True(f, saved[testTenant+"/unborn"][2].Unborn)
			f.restoreAs(base, "unborn", "empty")
			found, err := backup.Examine(f.ctx, f.clientOf(testTenant), "empty", nil)
			require.NoError(f, err)
			require.Len(f, found, 3*2)
		})

		f.createGroup("late")
		f.send("late", 1, queue.Message{})
		f.cools()
		f.stop(0)
		f.eventually("the host is missed", func() bool { return !f.full()[0].Alive(1) && f.full()[0].member.LeadsCatalog() })
		var dir string
		f.withoutWake(func() {
			var saved map[string][]backup.Partition
			dir, saved = f.saveAll(base)
			require.NotZero(f, saved[testTenant+"/q"][0].ReusedBytes)
			require.False(f, saved[testTenant+"/late"][0].Unborn)
		})
		f.start(0)
		for _, name := range []string{"q", "late"} {
			f.restoreAs(dir, name, name+"2")
			require.Equal(f, "message 1", f.take(name+"2"))
		}
	})

	run("by a client that knows no unborn partition", layoutOf{full: 2, witnesses: 1}, func(f *faultFleet) {
		f.createQueue("unborn", queue.QueueOptions{})
		f.atSomeHost("a stream", func(ctx context.Context, n *Node) error {
			return n.SaveShard(ctx, "unborn", 0, io.Discard)
		})
	})

	run("from a stopped host", layoutOf{full: 2, witnesses: 1}, func(f *faultFleet) {
		f.send("q", 1, queue.Message{})
		f.createQueue("unborn", queue.QueueOptions{Partitions: 2})
		f.cools()
		f.stop(0)
		plan, err := backup.OpenFleetPlan(f.configs[0].Data, nil)
		require.NoError(f, err)
		require.Empty(f, plan.Missing())
		dir := filepath.Join(f.TempDir(), "salvage")
		_, err = plan.Save(dir, nil)
		require.NoError(f, err)
		require.NoError(f, plan.Close())
		require.True(f, f.verified(dir)[testTenant+"/unborn"][1].Unborn)
		f.start(0)
		f.restoreAs(dir, "q", "q2")
		require.Equal(f, "message 1", f.take("q2"))
	})

	const queues, bound = 36, 16
	narrow := layoutOf{full: 2, witnesses: 1, config: func(c *Config) { c.Cold.MaxRunning = bound }}
	run("and restored within the bound of a host", narrow, func(f *faultFleet) {
		from := f.clientOf(testTenant)
		require.NoError(f, parallel.Do(queues, func(i int) error {
			name := fmt.Sprint("many-", i)
			_, err := from.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: name})
			if err == nil {
				_, err = from.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: name, Name: "g"})
			}
			return err
		}))
		dir, _ := f.saveAll("")
		require.NoError(f, f.clientOf("").PutTenant(f.ctx, &tierqv1.Tenant{Name: "other"}))

		watching, stop := context.WithCancel(f.ctx)
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer stop()
		watcher.Go(func() {
			for ; watching.Err() == nil; ctxtime.Sleep(watching, 5*time.Millisecond) {
				for _, n := range f.running() { // Wakes by other hosts may go to twice the bound.
					assert.LessOrEqual(f, n.raft.Cold().Stats().Running, 2*bound)
				}
			}
		})
		into := f.backups("")
		into.Tenant = "other"
		done, err := into.Restore(f.ctx, dir, backup.RestoreOptions{FromTenant: testTenant})
		require.NoError(f, err)
		require.Len(f, done, queues+1)
		groups, err := f.clientOf("other").ListGroups(f.ctx, "many-35")
		require.NoError(f, err)
		require.Equal(f, "g", groups[0].Name)
	})
}
