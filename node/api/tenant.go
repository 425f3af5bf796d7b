package api

import (
	"context"
	"net/http"
	"strconv"

	"github.com/tierq/tierq/queue/code"
)

// tenantHeader names the tenant for which a forwarded call is made, and for which an operator makes one.
const tenantHeader = "Tierq-Tenant"

// tenantIDHeader carries the tenant's id between hosts. Hosts of the first release neither send nor read it.
const tenantIDHeader = "Tierq-Tenant-Id"

type tenantKey struct{}

// callTenant is the value of tenantKey.
type callTenant struct {
	name string
	id   uint64
}

// WithTenant makes ctx's calls a tenant's; "" is the default one.
func WithTenant(ctx context.Context, tenant string) context.Context {
	return WithTenantID(ctx, tenant, 0)
}

// WithTenantID is WithTenant for a resolved tenant: the calls do not reach a later tenant of the same name. The id 0
// stands for whichever tenant has the name.
func WithTenantID(ctx context.Context, tenant string, id uint64) context.Context {
	return context.WithValue(ctx, tenantKey{}, callTenant{tenant, id})
}

// TenantIDOf returns the id that WithTenantID has set, or 0.
func TenantIDOf(ctx context.Context) uint64 {
	t, _ := ctx.Value(tenantKey{}).(callTenant)
	return t.id
}

// TenantDeleted is the refusal of a call that has outlived its tenant.
func TenantDeleted(tenant string) *code.Error {
	return code.New(code.AuthFailed, "tenant %.128q was deleted, with its tokens", tenant)
}

// TenantOf is the tenant whose call this is; "" is the default one.
func TenantOf(ctx context.Context) string {
	t, _ := ctx.Value(tenantKey{}).(callTenant)
	return t.name
}

// ForwardTenant makes a Forward whose calls name their tenant.
func ForwardTenant(f Forward) Forward {
	return func(host uint64) (*http.Client, string) {
		c, base := f(host)
		named := *c
		named.Transport = tenantTransport{c.Transport}
		return &named, base
	}
}

type tenantTransport struct{ next http.RoundTripper }

func (t tenantTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if tenant := TenantOf(r.Context()); tenant != "" {
		r = r.Clone(r.Context())
		r.Header.Set(tenantHeader, tenant)
		r.Header.Set(tenantIDHeader, strconv.FormatUint(TenantIDOf(r.Context()), 10))
	}
	if grants := ReaderOf(r.Context()); grants != "" && wordsOtherQueues[r.URL.Path] {
		r = r.Clone(r.Context())
		r.Header.Set(grantsHeader, string(grants))
	}
	next := t.next
	if next == nil {
		next = http.DefaultTransport
	}
	return next.RoundTrip(r)
}

// Forwarded registers handlers on next that take the tenant from the host that forwards: it has checked who calls.
func Forwarded(next Mux) Mux { return forwardedMux{next} }

type forwardedMux struct{ next Mux }

func (m forwardedMux) Handle(pattern string, h http.Handler) {
	m.next.Handle(pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, _ := strconv.ParseUint(r.Header.Get(tenantIDHeader), 10, 64) // 0 if there is none
		ctx := WithTenantID(r.Context(), r.Header.Get(tenantHeader), id)
		if grants := r.Header.Get(grantsHeader); grants != "" {
			ctx = context.WithValue(ctx, readerKey{}, Grants(grants))
		}
		h.ServeHTTP(w, r.WithContext(ctx))
	}))
}

// NamedTenant makes a call the tenant's that its header names. Only for callers that may act for any tenant: hosts, and everybody
// where no tokens are wanted.
func NamedTenant(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if tenant := r.Header.Get(tenantHeader); tenant != "" {
			r = r.WithContext(WithTenant(r.Context(), tenant))
		}
		h.ServeHTTP(w, r)
	})
}
