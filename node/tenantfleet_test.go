package node

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// testTenant owns the queues of the fleet tests. Work that loses its tenant ends up in the default one, so a test in
// the default tenant would not notice the loss.
const testTenant = "team"

// inTenant creates testTenant and returns a context for its calls.
func inTenant(t *testing.T, ctx context.Context, nodes []*Node) context.Context {
	t.Helper()
	whenLed(t, func() error { return nodes[0].PutTenant(ctx, api.TenantInfo{Name: testTenant}) })
	for _, n := range nodes {
		known := func() bool { _, ok := n.member.View().Tenant(testTenant); return ok }
		fleettest.Await(t, known)
	}
	return api.WithTenant(ctx, testTenant)
}

// whenLed makes a call of a test's set-up, and waits out an election as a client does.
func whenLed(t *testing.T, call func() error) {
	t.Helper()
	var err error
	led := func() bool { err = call(); return !code.Is(err, code.NoLeader) }
	fleettest.Await(t, led, "a leader")
	require.NoError(t, err)
}

func createWhenLed(t *testing.T, ctx context.Context, n *Node, name string) (q api.QueueInfo) {
	t.Helper()
	whenLed(t, func() (err error) {
		q, _, err = n.CreateQueue(ctx, api.CreateQueue{Name: name})
		return err
	})
	return q
}

// namesake gives a queue of a test's tenant a queue of the same name in the default tenant. The test fails if a
// message or a group has reached that queue in the end.
func namesake(t *testing.T, ctx context.Context, nodes func() []*Node, name string) {
	t.Helper()
	if api.TenantOf(ctx) != testTenant {
		return
	}
	q := createWhenLed(t, api.WithTenant(ctx, ""), nodes()[0], name)
	t.Cleanup(func() {
		for _, n := range nodes() {
			if d, err := n.member.Partition(q.Partitions[0].Shard); err == nil {
				meta, groups := d.State().ReadStats()
				require.Zero(t, meta.Last, "messages in the default tenant's %s", name)
				require.Empty(t, groups, "groups in the default tenant's %s", name)
			}
		}
	})
}

func (d *Dev) allNodes() []*Node { return d.Nodes }

// withHeader adds a header to each request.
type withHeader struct {
	next        http.RoundTripper
	name, value string
}

func (w withHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(w.name, w.value)
	return w.next.RoundTrip(r)
}

// tenantHTTP returns a client whose calls are testTenant's.
func tenantHTTP(next http.RoundTripper) *http.Client {
	return &http.Client{Transport: withHeader{next, "Tierq-Tenant", testTenant}}
}
