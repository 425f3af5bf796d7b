package node

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
)

// testTenant owns the queues of the fleet tests. Work that loses its tenant ends up in the default one, so a test in
// the default tenant would not notice the loss.
const testTenant = "team"

// inTenant creates testTenant and returns a context for its calls.
func inTenant(t *testing.T, ctx context.Context, nodes []*Node) context.Context {
	t.Helper()
	return inNewTenant(t, ctx, nodes, testTenant)
}

func inNewTenant(t *testing.T, ctx context.Context, nodes []*Node, name string) context.Context {
	t.Helper()
	require.NoError(t, nodes[0].PutTenant(ctx, api.TenantInfo{Name: name}))
	for _, n := range nodes {
		known := func() bool { _, ok := n.member.View().Tenant(name); return ok }
		require.Eventually(t, known, time.Minute, time.Millisecond)
	}
	return api.WithTenant(ctx, name)
}

// namesake gives a queue of a test's tenant a queue of the same name in the default tenant. The test fails if a
// message or a group has reached that queue in the end.
func namesake(t *testing.T, ctx context.Context, nodes func() []*Node, name string) {
	t.Helper()
	if !strings.HasPrefix(api.TenantOf(ctx), testTenant) {
		return
	}
	q, _, err := nodes()[0].CreateQueue(api.WithTenant(ctx, ""), api.CreateQueue{Name: name})
	require.NoError(t, err)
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
