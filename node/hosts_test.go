package node

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// TestHostDrainsUnderLoad: while clients publish and consume, a host joins a fleet of two full hosts and a witness, and the host with the leader
// and the home is drained, removed and stopped. Every acknowledged message arrives, once.
func TestHostDrainsUnderLoad(t *testing.T) { fleettest.Run(t, testHostDrainsUnderLoad) }

func testHostDrainsUnderLoad(t *testing.T) {
	dir := t.TempDir()
	d, _ := devFleet(t, inDir(dir))
	f := &partitionFleet{T: t, d: d}
	defer func() { require.NoError(t, d.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f.ctx = ctx
	f.c = f.client(client.Options{})
	q := f.queue("q", 1, nil)
	require.Eventually(t, func() bool {
		_, host, _, ok := d.Nodes[0].raft.Leader(q.Partitions[0].Shard)
		return ok && host != 0
	}, 30*time.Second, 10*time.Millisecond)
	_, leaving, _, _ := d.Nodes[0].raft.Leader(q.Partitions[0].Shard)
	_, err := f.c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g", HomeHost: leaving})
	require.NoError(t, err)

	four := joinDev(t, ctx, d, dir, 4)
	defer func() { require.NoError(t, four.Close()) }()

	seen, acked := map[string]int{}, 0
	var mu sync.Mutex
	consuming, stopConsuming := context.WithCancel(ctx)
	consumer := f.client(client.Options{})
	var work, publisher sync.WaitGroup
	work.Go(func() {
		_ = consumer.Consume(consuming, "q", "g", func(_ context.Context, m *client.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			seen[string(m.Body)]++
			return nil
		}, client.ConsumeOptions{})
	})
	publishing, stopPublishing := context.WithCancel(ctx)
	publisher.Go(func() {
		for publishing.Err() == nil {
			if _, err := f.c.Publish(ctx, "q", client.Message{Body: fmt.Append(nil, acked)}); err == nil {
				acked++
			}
		}
	})

	require.NoError(t, f.c.DrainHost(ctx, leaving, false))
	require.Eventually(t, func() bool {
		l, err := f.c.ListHosts(ctx)
		require.NoError(t, err)
		for _, h := range l.Hosts {
			if h.Id == leaving {
				return h.State == "draining" && h.Replicas == 0 && h.Leaders == 0
			}
		}
		return false
	}, 30*time.Second, 50*time.Millisecond)
	removed, err := f.c.RemoveHost(ctx, leaving, false)
	require.NoError(t, err)
	require.True(t, removed)
	gone := d.Nodes[leaving-1]
	require.NoError(t, gone.Close())
	stopPublishing()
	publisher.Wait()
	fleettest.Await(t, func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(seen) >= acked
	}, "everything arrives")
	stopConsuming()
	work.Wait()
	require.Greater(t, acked, 10)
	for body, n := range seen {
		require.Equal(t, 1, n, "message %s", body)
	}
	t.Logf("%d messages", acked)
	g, err := f.c.ListGroups(ctx, "q")
	require.NoError(t, err)
	for _, g := range g {
		require.NotEqual(t, leaving, g.HomeHost)
	}
	plan, err := f.c.Rebalance(ctx, true)
	require.NoError(t, err)
	require.Empty(t, plan.Moves)
}

// joinDev lets a full host join a development fleet.
func joinDev(t *testing.T, ctx context.Context, d *Dev, dir string, id uint64) *Node {
	t.Helper()
	ports, err := FreePorts(3)
	require.NoError(t, err)
	cfg := d.Nodes[0].cfg
	cfg.Host, cfg.Admin, cfg.Data = id, "off", filepath.Join(dir, "host-"+itoa(id))
	cfg.Listen = Listen{}
	cfg.Hosts = append(append([]HostConfig(nil), cfg.Hosts...), HostConfig{
		ID: id, Role: RoleFull, Raft: addr(ports[0]), Peer: addr(ports[1]), API: addr(ports[2]), Domain: "joined-" + itoa(id),
	})
	log := testLog(t, zapLevel)
	token, _, err := d.Nodes[0].CreateJoinToken(ctx, time.Minute)
	require.NoError(t, err)
	wrong := token[:len(token)-2] + "00"
	if wrong == token {
		wrong = token[:len(token)-2] + "11"
	}
	require.Error(t, Join(ctx, cfg, wrong, log))
	require.NoError(t, Join(ctx, cfg, token, log))
	n, err := Open(cfg, Listeners{}, log)
	require.NoError(t, err)
	require.NoError(t, n.AwaitReady(ctx))
	return n
}

var _ api.Hosts = (*Node)(nil)
