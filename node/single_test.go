package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func TestSingleInAFile(t *testing.T) {
	c, err := ParseConfig([]byte("single: true"))
	require.NoError(t, err)
	require.Equal(t,
		HostConfig{ID: 1, Role: RoleFull, API: singleAPI, Raft: singleRaft, Peer: singlePeer, Domain: "1"}, c.Self())
	c, err = ParseConfig([]byte("{single: true, host: 7, listen: {api: '0.0.0.0:80'}, insecure: [api]}"))
	require.NoError(t, err)
	require.EqualValues(t, 7, c.Self().ID)
	require.Equal(t, NoAddress, c.Self().API, "the default address would send clients to their own machine")

	const one = "{id: 1, raft: 'localhost:1', peer: 'localhost:2'"
	for text, want := range map[string]string{
		"{host: 1, hosts: [" + one + ", api: 'localhost:3'}]}":      "takes `single: true`",
		"{single: true, hosts: [" + one + ", role: witness}]}":      "a witness cannot run alone",
		"{single: true, host: 1, hosts: [" + one + "}, {id: 2}]}":   "remove `single`",
		"{single: true, host: 2, hosts: [" + one + "}]}":            "host: 2 is not in hosts",
		"{single: true, hosts: [" + one + ", api: '192.0.2.1:3'}]}": "`insecure`",
	} {
		_, err := ParseConfig([]byte(text))
		require.ErrorContains(t, err, want, text)
	}
}

func TestSingleWithoutAFile(t *testing.T) {
	o := SingleOptions{Data: filepath.Join(t.TempDir(), "data"), API: "0.0.0.0:1234"}
	_, err := o.Config()
	require.ErrorContains(t, err, "set Insecure")
	o.Insecure = true
	c, err := o.Config()
	require.NoError(t, err)
	require.Equal(t, [2]string{NoAddress, o.API}, [2]string{c.Self().API, c.Bound().API})
	require.Empty(t, c.Warnings())
	require.NoDirExists(t, o.Data)
}

func TestTildeInAFlag(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	c, err := SingleOptions{Data: "~/data", API: "127.0.0.1:1234"}.Config()
	require.NoError(t, err)
	require.Equal(t, filepath.Join(home, "data"), c.Data)

	require.NoError(t, os.MkdirAll("~/old", 0o700))
	for dir, want := range map[string]string{"~/old": "~/old", "~/new": filepath.Join(home, "new")} {
		dev := DevConfig{Dir: dir}
		dev.ensureDefaults()
		require.Equal(t, want, dev.Dir)
	}
}

// growing is a single server, and the hosts that join it.
type growing struct {
	*faultFleet
	options SingleOptions
	first   *Node
	c       *client.Client
}

func newGrowing(t *testing.T) *growing {
	g := &growing{faultFleet: newFleet(t, layoutOf{}, 8*time.Minute)}
	g.options = SingleOptions{Data: t.TempDir(), API: freeport.For(t), Admin: "off"}
	cfg, err := g.options.Config()
	require.NoError(t, err)
	g.first = g.add(cfg)
	g.c = g.client("")
	return g
}

func (g *growing) client(tenant string) *client.Client {
	o := client.Options{Addrs: []string{g.options.API}, Tenant: tenant}
	c, err := client.New(o)
	require.NoError(g, err)
	g.Cleanup(func() { require.NoError(g, c.Close(g.ctx)) })
	return c
}

func (g *growing) join() {
	hosts := []HostConfig{
		g.first.cfg.Self(),
		{ID: 2, Raft: freeport.For(g), Peer: freeport.For(g), API: freeport.For(g)},
		{ID: 3, Raft: freeport.For(g), Peer: freeport.For(g), Role: RoleWitness},
	}
	for _, h := range hosts[1:] {
		cfg := Config{Host: h.ID, Data: g.TempDir(), Hosts: append([]HostConfig(nil), hosts...), Admin: "off"}
		token, err := g.c.CreateJoinToken(g.ctx, 0)
		require.NoError(g, err)
		require.NoError(g, Join(g.ctx, cfg, token.Token, testLog(g.T, zapLevel)))
		require.NoError(g, g.add(cfg).AwaitReady(g.ctx))
	}
	fleettest.Await(g, func() bool { return !g.first.raft.Catalog().Single() })
}

func (g *growing) layoutOf(name string) string {
	q, err := g.c.DescribeQueue(g.ctx, name)
	require.NoError(g, err)
	return fmt.Sprintf("%d+%d", q.Replicas, q.Witnesses)
}

func TestSingleServerLacksNothing(t *testing.T) { fleettest.Run(t, testSingleServerLacksNothing) }

func testSingleServerLacksNothing(t *testing.T) {
	g := newGrowing(t)
	_, err := g.c.CreateQueue(g.ctx, &tierqv1.CreateQueueRequest{Name: "q"})
	require.NoError(t, err)
	require.Equal(t, "1+0", g.layoutOf("q"))
	published, err := g.c.Publish(g.ctx, "q", client.Message{Body: []byte("x")})
	require.NoError(t, err)
	require.EqualValues(t, 1, published[0].DataCopies)
	require.Zero(t, published[0].Warning, "no follower lags")
	require.True(t, canServe(g.first))
	families, err := g.first.registry.Gather()
	require.NoError(t, err)
	at := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "tierq_full_voters" })
	require.EqualValues(t, 1, families[at].Metric[0].GetGauge().GetValue())

	strict := &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT}
	_, err = g.c.CreateQueue(g.ctx, &tierqv1.CreateQueueRequest{Name: "strict", Options: strict})
	require.ErrorContains(t, err, "tierq replicate")
	_, err = g.c.Replicate(g.ctx, false)
	require.True(t, code.Is(err, code.NoPlacement), "%v", err)

	require.NoError(t, g.first.Close())
	again, err := g.options.Config()
	require.NoError(t, err)
	require.Equal(t, g.first.cfg.Self(), again.Self(), "the files of hosts that join stay right over a restart")
}

func TestReplicateBesideOtherFeatures(t *testing.T) {
	fleettest.Run(t, testReplicateBesideOtherFeatures)
}

func testReplicateBesideOtherFeatures(t *testing.T) {
	g := newGrowing(t)
	err := g.c.PutTenant(g.ctx, &tierqv1.Tenant{Name: "acme"})
	require.NoError(t, err)
	acme := g.client("acme")
	create := &tierqv1.CreateQueueRequest{Name: "q", Partitions: 5}
	for _, c := range []*client.Client{g.c, acme} {
		_, err = c.CreateQueue(g.ctx, create)
		require.NoError(t, err)
	}
	saved := filepath.Join(t.TempDir(), "backup")
	_, err = backup.Save(g.ctx, g.c, []string{"q"}, saved, nil)
	require.NoError(t, err)

	g.join()
	_, err = g.c.CreateQueue(g.ctx, create)
	require.NoError(t, err, "a program that declares its queue at every start")
	_, err = g.c.CreateQueue(g.ctx, &tierqv1.CreateQueueRequest{Name: "new"})
	require.NoError(t, err)
	_, err = backup.Restore(g.ctx, g.c, saved, backup.RestoreOptions{Queue: "q", As: "restored"})
	require.NoError(t, err)
	plan, err := g.c.Replicate(g.ctx, true)
	require.NoError(t, err)
	require.Len(t, plan.Queues, 2)
	require.Equal(t, []string{"1+0", "2+1", "2+1"}, []string{g.layoutOf("q"), g.layoutOf("new"), g.layoutOf("restored")})

	_, err = g.c.Replicate(g.ctx, false)
	require.NoError(t, err)
	_, err = g.c.GrowQueue(g.ctx, "q", 6)
	require.NoError(t, err)
	fleettest.Await(t, func() bool {
		left, err := g.c.Replicate(g.ctx, true)
		return err == nil && left.PartitionsLeft == 0
	})
	for _, c := range []*client.Client{g.c, acme} {
		q, err := c.DescribeQueue(g.ctx, "q")
		require.NoError(t, err)
		for _, p := range q.Partitions {
			require.Len(t, p.Replicas, 3)
		}
	}
}
