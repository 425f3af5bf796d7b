package client

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// tokenTransport sends a token, and for an operator the tenant, with every request.
type tokenTransport struct {
	next   http.RoundTripper
	tokens *tokenCache
	tenant string
}

func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if token, _ := t.tokens.current(); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	if t.tenant != "" {
		r.Header.Set("Tierq-Tenant", t.tenant)
	}
	return t.next.RoundTrip(r)
}

// withToken is plain, sending the token and Tenant.
func (c *Client) withToken(plain *http.Client) *http.Client {
	o := &c.opts
	if o.Token == "" && o.TokenSource == nil && o.Tenant == "" {
		return plain
	}
	named := *plain
	next := plain.Transport
	if next == nil {
		next = http.DefaultTransport
	}
	named.Transport = tokenTransport{next, c.tokens, o.Tenant}
	return &named
}

// ListTenants returns the tenants with their quotas.
func (c *Client) ListTenants(ctx context.Context) ([]*tierqv1.Tenant, error) {
	res, err := call(ctx, c, read(route{}), func(a *apis) method[tierqv1.ListTenantsRequest, tierqv1.ListTenantsResponse] {
		return a.access().ListTenants
	},
		&tierqv1.ListTenantsRequest{})
	return res.GetTenants(), err
}

// PutTenant makes a tenant, or replaces its quotas.
func (c *Client) PutTenant(ctx context.Context, t *tierqv1.Tenant) error {
	_, err := call(ctx, c, write(true), func(a *apis) method[tierqv1.PutTenantRequest, tierqv1.PutTenantResponse] { return a.access().PutTenant },
		&tierqv1.PutTenantRequest{Tenant: t})
	return err
}

// DeleteTenant removes a tenant that has no queues, and its tokens.
func (c *Client) DeleteTenant(ctx context.Context, name string) error {
	_, err := call(ctx, c, write(true), func(a *apis) method[tierqv1.DeleteTenantRequest, tierqv1.DeleteTenantResponse] {
		return a.access().DeleteTenant
	},
		&tierqv1.DeleteTenantRequest{Name: name})
	return err
}

// ListTokens returns the tokens without their secrets.
func (c *Client) ListTokens(ctx context.Context) ([]*tierqv1.Token, error) {
	res, err := call(ctx, c, read(route{}), func(a *apis) method[tierqv1.ListTokensRequest, tierqv1.ListTokensResponse] {
		return a.access().ListTokens
	},
		&tierqv1.ListTokensRequest{})
	return res.GetTokens(), err
}

// CreateToken makes a token. It is not tried again when its outcome is unknown: a token that nobody knows may be left, which ListTokens
// shows. With t.Sqs the answer also has the credentials for an AWS SDK.
//
// The error is LIMIT_REACHED if the host is too old for t's grants, expiry or Sqs. A token that such a host has made is
// revoked.
func (c *Client) CreateToken(ctx context.Context, t *tierqv1.Token) (*tierqv1.CreateTokenResponse, error) {
	res, err := call(ctx, c, write(false),
		func(a *apis) method[tierqv1.CreateTokenRequest, tierqv1.CreateTokenResponse] {
			return a.access().CreateToken
		},
		&tierqv1.CreateTokenRequest{Token: t})
	switch {
	case len(t.GetGrants()) > 0 && code.Is(err, code.InvalidArgument) && strings.Contains(err.Error(), needsARole):
		return nil, ignoredTerm(t, nil)
	case err != nil:
		return nil, err
	}
	if refusal := ignoredTerm(t, res); refusal != nil {
		// The token has more rights than were asked for, so it must go even if the caller's time is over.
		return nil, errors.Join(refusal, c.RevokeToken(context.WithoutCancel(ctx), res.GetId()))
	}
	return res, nil
}

// needsARole is how a host that knows no grants refuses a token that has only grants.
const needsARole = "a token needs a role"

// ignoredTerm returns a refusal if the answer shows that an older host has ignored a field of t.
func ignoredTerm(t *tierqv1.Token, res *tierqv1.CreateTokenResponse) error {
	var unknown string
	switch {
	case !slices.Equal(t.GetGrants(), res.GetGrants()):
		unknown = "grants: the host knows no tokens with grants"
	case t.GetExpiresUnixMs() != res.GetExpiresUnixMs():
		unknown = "expiry: the host knows no tokens that expire"
	case t.GetSqs() && res.GetAccessKeyId() == "":
		unknown = "sqs: the host knows no tokens for SQS"
	default:
		return nil
	}
	return code.New(code.LimitReached, "%s: finish the upgrade, and repeat the call", unknown)
}

// RevokeToken ends a token.
func (c *Client) RevokeToken(ctx context.Context, id uint64) error {
	_, err := call(ctx, c, write(true), func(a *apis) method[tierqv1.RevokeTokenRequest, tierqv1.RevokeTokenResponse] {
		return a.access().RevokeToken
	},
		&tierqv1.RevokeTokenRequest{Id: id})
	return err
}
