//go:build linux

package fault

import (
	"context"
	"net/http"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// newTenantFleet is newFleet for a test that runs in a tenant other than the default one. Each queue of createQueue
// gets a namesake in the default tenant, where work that loses its tenant would end up.
func newTenantFleet(t *testing.T, full, witnesses int) *fleet {
	t.Helper()
	f := newFleet(t, full, witnesses)
	f.tenant = "team"
	f.asDefault(func(ctx context.Context, c *client.Client) error {
		return c.PutTenant(ctx, &tierqv1.Tenant{Name: f.tenant})
	})
	return f
}

func (f *fleet) asDefault(call func(context.Context, *client.Client) error) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), readyWithin)
	defer cancel()
	c := f.client(client.Options{Tenant: "default"})
	require.NoError(f.t, call(ctx, c))
	require.NoError(f.t, c.Close(ctx))
}

func (f *fleet) createNamesake(queue string) {
	f.t.Helper()
	if f.tenant != "" {
		f.asDefault(func(ctx context.Context, c *client.Client) error {
			_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: queue})
			return err
		})
	}
}

// fullName is a queue's name on the admin port.
func (f *fleet) fullName(queue string) string { return path.Join(f.tenant, queue) }

// plainHTTP makes calls of the fleet's tenant.
func (f *fleet) plainHTTP() *http.Client {
	return &http.Client{Transport: withHeader{http.DefaultTransport, "Tierq-Tenant", f.tenant}}
}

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
