//go:build linux

package rig

import (
	"context"
	"net/http"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// NewTenantFleet is NewFleet for a test that runs in a tenant other than the default one. Each queue of CreateQueue
// gets a namesake in the default tenant, where work that loses its tenant would end up.
func NewTenantFleet(t *testing.T, full, witnesses int) *Fleet {
	t.Helper()
	f := NewFleet(t, full, witnesses)
	f.Tenant = "team"
	f.asDefault(func(ctx context.Context, c *client.Client) error {
		return c.PutTenant(ctx, &tierqv1.Tenant{Name: f.Tenant})
	})
	return f
}

// SetTenant makes later clients and calls those of a tenant that exists. No call may be under way.
func (f *Fleet) SetTenant(name string) {
	f.Tenant = name
	for _, h := range f.Hosts {
		h.calls = nil
	}
}

func (f *Fleet) asDefault(call func(context.Context, *client.Client) error) {
	f.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), ReadyWithin)
	defer cancel()
	c := f.Client(client.Options{Tenant: "default"})
	require.NoError(f.T, call(ctx, c))
	require.NoError(f.T, c.Close(ctx))
}

func (f *Fleet) createNamesake(queue string) {
	f.T.Helper()
	if f.Tenant != "" {
		f.asDefault(func(ctx context.Context, c *client.Client) error {
			_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: queue})
			return err
		})
	}
}

// fullName is a queue's name on the admin port.
func (f *Fleet) fullName(queue string) string { return path.Join(f.Tenant, queue) }

// PlainHTTP returns an HTTP client whose calls name the fleet's tenant.
func (f *Fleet) PlainHTTP() *http.Client {
	return &http.Client{Transport: WithHeader{http.DefaultTransport, "Tierq-Tenant", f.Tenant}}
}

// WithHeader adds a header to each request.
type WithHeader struct {
	Next        http.RoundTripper
	Name, Value string
}

// RoundTrip sends a copy of the request that has the header.
func (w WithHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(w.Name, w.Value)
	return w.Next.RoundTrip(r)
}
