package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// ownTokenPrefix begins each token that a fleet makes.
const ownTokenPrefix = "tierq-"

// Bearer is a Caller with the terms of its token.
type Bearer struct {
	Caller
	// Grants limit Roles to some queues. Roles is then Grants.Roles().
	Grants Grants
	// Expires is zero for a token that never expires.
	Expires  time.Time
	Identity Identity
}

// Expired returns the refusal of a token whose time is over, or nil.
func (b Bearer) Expired(now time.Time) *code.Error {
	if b.Expires.IsZero() || now.Before(b.Expires) {
		return nil
	}
	return code.New(code.TokenExpired, "the token expired at %s: repeat the call with a new token",
		b.Expires.UTC().Format(time.RFC3339))
}

// Rights returns the rights of the bearer's request.
func (b Bearer) Rights(r *http.Request) Rights {
	return Rights{
		Roles: b.Roles, Grants: b.Grants, Expires: b.Expires, Identity: b.Identity,
		ByToken: true, NamesTenant: namesTenant(r), Remote: r.RemoteAddr, procedure: r.URL.Path,
	}
}

// Login finds who bears a JWT, or says why the JWT is refused. Beside a refusal, the Bearer has an Identity if the
// signature was good. Login may wait for an issuer's keys until ctx ends. The text must not be logged. The
// tenant of ctx is the one that the call names, unchecked.
type Login func(ctx context.Context, jwt string) (Bearer, *code.Error)

func (d Door) wantsTokens() bool { return d.Tokens != nil || d.Bearers != nil }

func (d Door) ownToken(token string) (Bearer, bool) {
	if d.Tokens != nil {
		return d.Tokens(token)
	}
	caller, ok := d.Bearers(token)
	return Bearer{Caller: caller}, ok
}

// identify finds who bears r's token. unknown words the refusal of a token that the fleet does not have.
func (d Door) identify(ctx context.Context, r *http.Request, unknown func() *code.Error) (Bearer, *code.Error) {
	token, _ := bearerToken(r)
	if caller, ok := d.ownToken(token); ok {
		return caller, caller.Expired(time.Now())
	}
	switch isJWT := strings.Count(token, ".") == 2; {
	case !isJWT && d.Login != nil && !strings.HasPrefix(strings.TrimSpace(token), ownTokenPrefix):
		return Bearer{}, code.New(code.AuthFailed, "the token is neither a signed JWT nor a token of this fleet: if "+
			"it is an issuer's opaque or encrypted token, ask the issuer for a JWT access token")
	case !isJWT:
		return Bearer{}, unknown()
	case d.Login == nil:
		return Bearer{}, code.New(code.AuthFailed,
			"the token is a JWT, and this host has no issuer: an operator adds the issuer to auth.issuers")
	}
	caller, refused := d.Login(WithTenant(ctx, r.Header.Get(tenantHeader)), strings.TrimSpace(token))
	return caller, cmp.Or(refused, caller.Expired(time.Now()))
}
