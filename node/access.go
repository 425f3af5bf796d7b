package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// access is who may call this host, and how fast.
type access struct {
	required bool
	operator *[sha256.Size]byte // hash of the operator's token of the configuration; nil: none

	mu    sync.Mutex
	rates map[string]*publishRate // by tenant
	bytes map[string]*byteQuota   // by tenant
}

// openAccess reads what the configuration says about tokens.
func openAccess(c *AuthConfig) (*access, error) {
	a := &access{rates: map[string]*publishRate{}, bytes: map[string]*byteQuota{}}
	if c == nil {
		return a, nil
	}
	a.required = c.Required
	if c.OperatorTokenFile == "" {
		return a, nil
	}
	raw, err := os.ReadFile(c.OperatorTokenFile)
	if err != nil {
		return nil, fmt.Errorf("auth.operator_token_file: %w", err)
	}
	hash, ok := catalog.HashAccessToken(string(raw))
	if !ok {
		return nil, fmt.Errorf("auth.operator_token_file: %s holds no token: write one there with `tierq token generate`", c.OperatorTokenFile)
	}
	a.operator = &hash
	return a, nil
}

// NewOperatorToken returns the text of a token for AuthConfig.OperatorTokenFile.
func NewOperatorToken() string {
	_, text := catalog.NewAccessToken(catalog.DefaultTenant, catalog.RoleOperator, "")
	return text
}

// admit takes messages from the rate of ctx's tenant.
func (n *Node) admit(ctx context.Context, messages int) error {
	tenant := api.TenantOf(ctx)
	if tenant == "" {
		tenant = catalog.DefaultTenant
	}
	t, _ := n.view().Tenant(tenant)
	if err := n.admitBytes(t); err != nil || t.PublishRate == 0 {
		return err
	}
	wait := n.access.limiter(tenant, t.PublishRate).take(messages, time.Now())
	if wait == 0 {
		return nil
	}
	return &code.Error{Code: code.RateLimited, Effect: code.EffectNone, RetryAfterMs: uint32(min(wait.Milliseconds()+1, 60_000)),
		Text: fmt.Sprintf("the tenant may publish %d messages a second through each host: slow down, or raise the quota with `tierq tenant put --publish-rate`", t.PublishRate)}
}

func (a *access) limiter(tenant string, perSecond uint32) *publishRate {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.rates[tenant]
	if l == nil || l.perSecond != float64(perSecond) {
		l = &publishRate{perSecond: float64(perSecond)}
		a.rates[tenant] = l
	}
	return l
}

// keepTenants forgets what was counted of tenants that are no more.
func (a *access) keepTenants(v *catalog.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	gone := func(name string) bool { _, ok := v.Tenant(name); return !ok && name != catalog.DefaultTenant }
	maps.DeleteFunc(a.rates, func(name string, _ *publishRate) bool { return gone(name) })
	maps.DeleteFunc(a.bytes, func(name string, _ *byteQuota) bool { return gone(name) })
}

// change proposes a change of the catalog, and returns its refusal.
func (n *Node) change(ctx context.Context, c catalog.Command) error {
	res, err := n.raft.ProposeCatalog(ctx, c)
	if err != nil {
		return err
	}
	return res.Err()
}

// ListTenants implements api.Access.
func (n *Node) ListTenants(ctx context.Context) ([]api.TenantInfo, error) {
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	return n.tenantInfos(v, n.askUses(ctx, v)), nil
}

// PutTenant implements api.Access.
func (n *Node) PutTenant(ctx context.Context, t api.TenantInfo) error {
	for try := 1; ; try++ {
		v, err := n.raft.ReadCatalog(ctx)
		if err != nil {
			return err
		}
		have, _ := v.Tenant(t.Name)
		limits := catalog.Limits{
			MaxPartitions: t.Partitions.Or(have.Limits.MaxPartitions), MaxGroups: t.Groups.Or(have.Limits.MaxGroups),
			MaxLeases: t.Leases.Or(have.Limits.MaxLeases), MaxStreams: t.Streams.Or(have.Limits.MaxStreams),
		}
		err = n.change(ctx, &catalog.PutTenant{Tenant: catalog.Tenant{
			Name: t.Name, MaxQueues: t.MaxQueues, PublishRate: t.PublishRate, MaxBytes: t.MaxBytes, Limits: limits,
			Version: have.Version,
		}})
		if !code.Is(err, code.MutationFenced) || try == fencedTries {
			return err
		}
	}
}

// DeleteTenant implements api.Access.
func (n *Node) DeleteTenant(ctx context.Context, name string) error {
	return n.change(ctx, &catalog.DeleteTenant{Name: name})
}

// ListTokens implements api.Access.
func (n *Node) ListTokens(ctx context.Context) ([]api.TokenInfo, error) {
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	var out []api.TokenInfo
	for _, t := range v.AccessTokens() {
		out = append(out, api.TokenInfo{ID: t.ID, Tenant: t.Tenant, Roles: t.Roles.Names(), Name: t.Name})
	}
	return out, nil
}

// CreateToken implements api.Access.
func (n *Node) CreateToken(ctx context.Context, t api.TokenInfo) (uint64, string, error) {
	roles, err := catalog.ParseRoles(t.Roles)
	if err != nil {
		return 0, "", code.New(code.InvalidArgument, "roles: %v", err)
	}
	if t.Tenant == "" {
		t.Tenant = catalog.DefaultTenant
	}
	token, text := catalog.NewAccessToken(t.Tenant, roles, t.Name)
	return token.ID, text, n.change(ctx, &catalog.CreateAccessToken{Token: token})
}

// RevokeToken implements api.Access.
func (n *Node) RevokeToken(ctx context.Context, id uint64) error {
	return n.change(ctx, &catalog.RevokeAccessToken{ID: id})
}
