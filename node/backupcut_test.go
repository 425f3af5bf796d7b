package node

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// peerCut makes peer calls hang, and leaves Raft and the clients' ports alone.
type peerCut struct {
	on   atomic.Bool
	cuts func(from, to uint64) bool
}

func (*peerCut) Raft(_ uint64, under raftio.ITransport, _ func(string) (uint64, bool)) raftio.ITransport {
	return under
}

func (c *peerCut) Peer(from, to uint64, under http.RoundTripper) http.RoundTripper {
	return cutTransport{under, func() bool { return c.on.Load() && c.cuts(from, to) }}
}

type cutTransport struct {
	http.RoundTripper
	cut func() bool
}

func (t cutTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !t.cut() {
		return t.RoundTripper.RoundTrip(r)
	}
	if r.Body != nil {
		_ = r.Body.Close()
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// A backup has its own connections to the hosts, so it must work whichever host tells it where the replicas are.
func TestBackupThroughAHostWithACutPeerPort(t *testing.T) {
	for name, cuts := range map[string]func(from, to uint64) bool{
		"inbound":  func(_, to uint64) bool { return to == 1 },
		"outbound": func(from, _ uint64) bool { return from == 1 },
		"both":     func(from, to uint64) bool { return from == 1 || to == 1 },
	} {
		t.Run(name, func(t *testing.T) {
			fleettest.Run(t, func(t *testing.T) { testBackupThroughACutHost(t, &peerCut{cuts: cuts}) })
		})
	}
}

func testBackupThroughACutHost(t *testing.T, cut *peerCut) {
	f := openFaultFleet(t, layoutOf{full: 3, witnesses: 1, adjust: func(c *host.Config) { c.Faults = cut }}, time.Minute)
	through := func(n *Node) *client.Client {
		c, err := client.New(client.Options{Tenant: testTenant, Addrs: []string{n.APIAddr().String()}})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		return c
	}
	healthy := through(f.nodes[1])
	fill := func(name string) {
		_, err := healthy.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{
			Name: name, Partitions: 6, Replicas: 2, Witnesses: 1})
		require.NoError(t, err)
	}
	fill("before")
	f.eventually("host 1 no longer takes silent hosts for starting ones", func() bool {
		return f.nodes[0].member.Uptime() > 4*time.Second
	})
	cut.on.Store(true)
	f.eventually("host 1 has noticed the cut", func() bool { return !f.nodes[0].raft.Linked(1, 2, host.PeerPort) })
	fill("during")
	for _, name := range []string{"before", "during"} {
		dir := t.TempDir()
		m, err := backup.Save(f.ctx, through(f.nodes[0]), []string{name}, dir, nil)
		require.NoError(t, err, name)
		require.Len(t, m.Queues[0].Partitions, 6)
		_, err = backup.Verify(dir, nil)
		require.NoError(t, err)
	}
}
