package backup

import (
	"context"
	"fmt"
	"sync"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Client is an operator's connection that acts for one tenant; *client.Client is one.
type Client interface {
	Source
	Target
	Aborter
	FleetStatus(ctx context.Context) (*tierqv1.FleetStatusResponse, error)
	ListQueues(ctx context.Context, prefix string) ([]*tierqv1.Queue, error)
	ListTenants(ctx context.Context) ([]*tierqv1.Tenant, error)
	PutTenant(ctx context.Context, t *tierqv1.Tenant) error
}

// Fleet saves and restores the queues of several tenants.
type Fleet struct {
	// As runs f with a client for a tenant; "" is the tenant of the operator's token.
	As func(ctx context.Context, tenant string, f func(Client) error) error
	// Tenant is the only tenant to save, or to restore into; "": none was named.
	Tenant string
	// Note is told, a sentence at a time, what was left out or changed beside the queues. It may be nil.
	Note func(text string)
	// Base is the directory of an earlier backup, or "". A save shares the base's files by hard links and writes only
	// what is new. The new backup is complete without the base. A partition whose files in the base are damaged or
	// cannot be linked is written whole, with a note.
	Base string
}

func (f Fleet) notef(format string, args ...any) {
	if f.Note != nil {
		f.Note(fmt.Sprintf(format, args...))
	}
}

// notefInTurn returns a notef for jobs that run in parallel.
func (f Fleet) notefInTurn() func(format string, args ...any) {
	var mu sync.Mutex
	return func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		f.notef(format, args...)
	}
}

func (f Fleet) status(ctx context.Context) (st *tierqv1.FleetStatusResponse, err error) {
	err = f.As(ctx, "", func(c Client) error {
		st, err = c.FleetStatus(ctx)
		return err
	})
	return st, err
}

func (f Fleet) tenants(ctx context.Context) (map[string]*tierqv1.Tenant, error) {
	byName := map[string]*tierqv1.Tenant{}
	return byName, f.As(ctx, "", func(c Client) error {
		list, err := c.ListTenants(ctx)
		for _, t := range list {
			byName[t.Name] = t
		}
		return err
	})
}

func (f Fleet) put(ctx context.Context, tenant string, q Quotas) error {
	return f.As(ctx, "", func(c Client) error { return c.PutTenant(ctx, q.request(tenant)) })
}

func noTenant(name string) error {
	return code.New(code.NotPermitted, "there is no tenant %.100q: `tierq tenant list` shows the tenants", name)
}
