package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/code"
)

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
// signature was good. Login may wait for an issuer's keys until ctx ends. The text must not be logged.
type Login func(ctx context.Context, jwt string) (Bearer, *code.Error)

func (d Door) wantsTokens() bool { return d.Tokens != nil || d.Bearers != nil }

func (d Door) ownToken(token string) (Bearer, bool) {
	if d.Tokens != nil {
		return d.Tokens(token)
	}
	caller, ok := d.Bearers(token)
	return Bearer{Caller: caller}, ok
}

// identify finds who bears a token. unknown words the refusal of a token that the fleet does not have.
func (d Door) identify(ctx context.Context, token string, unknown func() *code.Error) (Bearer, *code.Error) {
	if caller, ok := d.ownToken(token); ok {
		return caller, caller.Expired(time.Now())
	}
	switch {
	case strings.Count(token, ".") != 2:
		return Bearer{}, unknown()
	case d.Login == nil:
		return Bearer{}, code.New(code.AuthFailed,
			"the token is a JWT, and this host has no issuer: an operator adds the issuer to auth.issuers")
	}
	caller, refused := d.Login(ctx, strings.TrimSpace(token))
	return caller, cmp.Or(refused, caller.Expired(time.Now()))
}
