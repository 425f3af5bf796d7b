package fleet

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// Access has the fleet's tenants and tokens, and knows who calls. It implements api.Access and api.Tenants.
type Access struct {
	*Member
	// Login and Trail are those of the door, and may be nil. Set them before the first call of Guard.
	Login api.Login
	Trail api.Trail

	quotas   *Quotas
	required bool
	operator atomic.Pointer[[sha256.Size]byte]
}

// NewAccess takes whether calls need a token, and the hash of the operator's token of the configuration, or nil.
func NewAccess(quotas *Quotas, required bool, operator *[sha256.Size]byte) *Access {
	a := &Access{Member: quotas.Member, quotas: quotas, required: required}
	a.operator.Store(operator)
	return a
}

// ReplaceOperator takes the hash of the configuration's operator token, and says whether the token is another one.
func (a *Access) ReplaceOperator(hash *[sha256.Size]byte) bool {
	was := a.operator.Swap(hash)
	return was == nil || *was != *hash
}

// ListTenants implements api.Access.
func (a *Access) ListTenants(ctx context.Context) ([]api.TenantInfo, error) {
	v, err := a.viewToList(ctx)
	if err != nil {
		return nil, err
	}
	return a.quotas.tenantInfos(v, a.quotas.askUses(ctx, v)), nil
}

// PutTenant implements api.Access.
func (a *Access) PutTenant(ctx context.Context, t api.TenantInfo) error {
	_, err := RetryFenced(func() (catalog.Result, error) {
		v, err := a.raft.ReadCatalog(ctx)
		if err != nil {
			return catalog.Result{}, err
		}
		have, _ := v.Tenant(t.Name)
		limits := catalog.Limits{
			MaxPartitions: t.Partitions.Or(have.Limits.MaxPartitions), MaxGroups: t.Groups.Or(have.Limits.MaxGroups),
			MaxLeases: t.Leases.Or(have.Limits.MaxLeases), MaxStreams: t.Streams.Or(have.Limits.MaxStreams),
		}
		return a.Change(ctx, &catalog.PutTenant{Tenant: catalog.Tenant{
			Name: t.Name, MaxQueues: t.MaxQueues, PublishRate: t.PublishRate, MaxBytes: t.MaxBytes, Limits: limits,
			Version: have.Version,
		}})
	})
	return err
}

// DeleteTenant implements api.Access.
func (a *Access) DeleteTenant(ctx context.Context, name string) error {
	_, err := a.Change(ctx, &catalog.DeleteTenant{Name: name})
	return err
}

// ListTokens implements api.Access.
func (a *Access) ListTokens(ctx context.Context) ([]api.TokenInfo, error) {
	v, err := a.viewToList(ctx)
	if err != nil {
		return nil, err
	}
	var out []api.TokenInfo
	for _, t := range v.AccessTokens() {
		info := api.TokenInfo{
			ID: t.ID, Tenant: t.Tenant, Name: t.Name, SQS: t.Signs(), AccessKeyID: t.AccessKeyID(),
			Grants: api.Grants(t.Grants), ExpiresMs: t.ExpiresMs,
		}
		if t.Grants == "" {
			info.Roles = t.Roles.Names()
		}
		out = append(out, info)
	}
	return out, nil
}

// CreateToken implements api.Access.
func (a *Access) CreateToken(ctx context.Context, t api.TokenInfo) (uint64, string, error) {
	roles, err := rolesOf(t)
	if err != nil {
		return 0, "", code.New(code.InvalidArgument, "roles: %v", err)
	}
	now := time.Now()
	if err := checkExpiry(t.ExpiresMs, now); err != nil {
		return 0, "", err
	}
	if t.SQS {
		roles |= catalog.MarkSQS
	}
	if err := roles.CheckMark(); err != nil {
		return 0, "", err
	}
	token, text := catalog.NewAccessToken(cmp.Or(t.Tenant, catalog.DefaultTenant), roles, t.Name)
	token.Grants, token.ExpiresMs = string(t.Grants), t.ExpiresMs
	a.revokeSpent(ctx, now)
	_, err = a.Change(ctx, &catalog.CreateAccessToken{Token: token})
	return token.ID, text, err
}

func rolesOf(t api.TokenInfo) (catalog.Roles, error) {
	switch {
	case t.Grants == "":
		return catalog.ParseRoles(t.Roles)
	case len(t.Roles) > 0:
		return 0, errors.New("a token has either roles or grants: for all queues, write a grant like consume:*")
	}
	return catalog.Roles(t.Grants.Roles()), nil
}

// RevokeToken implements api.Access.
func (a *Access) RevokeToken(ctx context.Context, id uint64) error {
	_, err := a.Change(ctx, &catalog.RevokeAccessToken{ID: id})
	return err
}
