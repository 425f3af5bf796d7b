package sqs

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/sigv4"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue/code"
)

const defaultRegion = "us-east-1"

var regionPattern = regexp.MustCompile(`^[a-zA-Z0-9_-]{1,32}$`)

// caller is whose request a call is. Only verify proves that.
type caller struct {
	api.Bearer
	tenantID  uint64
	region    string
	signature *sigv4.Signature // nil for an unsigned request
	secret    string
	proven    bool
}

// account is the caller's AWS account id.
func (c *caller) account() string { return fmt.Sprintf("%012d", c.tenantID) }

// identify reads the credentials of a request, before anything of the body is read. A fleet without tokens checks no
// signature, but the key of an SQS token still selects the token's tenant.
func (c *call) identify() error {
	if err := c.CheckBrowser(c.http); err != nil {
		return c.deny(code.NotPermitted, wire.AccessDenied,
			fmt.Sprintf("%v: add it to `browser_allow` in the host's configuration", err))
	}
	who, known := &c.caller, false
	who.region = defaultRegion
	if sigv4.Present(c.http) {
		who.signature = sigv4.Of(c.http)
		if secret, caller, ok := c.Keys.Signer(who.signature.AccessKeyID); ok {
			who.secret, who.Bearer, known = secret, caller, true
		}
		if regionPattern.MatchString(who.signature.Region) {
			who.region = who.signature.Region
		}
	}
	switch {
	case !c.Signed:
		who.Bearer = api.Bearer{Caller: api.Caller{Tenant: who.Tenant, Roles: api.RoleAdmin}}
		return nil
	case who.signature == nil:
		return c.deny(code.NotAuthenticated, wire.MissingToken,
			"The request must be signed: `tierq token create TENANT --sqs --role admin` prints the credentials.")
	case !known:
		return c.unknownKey()
	case who.callsOtherService():
		return onlySQS()
	}
	return c.badSignature(who.signature.CheckClaims(time.Now()))
}

// callsOtherService reports whether the request is signed for another service of AWS, such as STS or SNS.
func (c *caller) callsOtherService() bool {
	return c.signature != nil && c.signature.Service != "" && c.signature.Service != "sqs"
}

func onlySQS() error {
	return wire.InvalidAction.With("The request is signed for another service, and this endpoint serves only SQS: " +
		"see docs/use/sqs.md.")
}

func (c *call) verify(body []byte) error {
	if !c.Signed {
		return nil
	}
	err := c.caller.signature.Verify(c.caller.secret, body)
	c.caller.proven = err == nil
	return c.badSignature(err)
}

// authorize returns the context of the caller's tenant and rights.
func (c *call) authorize(ctx context.Context, roles api.Role) (context.Context, error) {
	who := &c.caller
	if who.Roles&(roles|api.RoleAdmin) == 0 {
		names := map[api.Role]string{
			produce: "produce", consume: "consume", produce | consume: "produce or consume", admin: "admin",
		}
		return nil, c.deny(code.NotPermitted, wire.AccessDenied,
			fmt.Sprintf("The token lacks the role for %s: %s.", c.Action, names[roles]))
	}
	id, exists := c.Catalog.View().TenantID(who.Tenant)
	if !exists {
		return nil, c.unknownKey()
	}
	who.tenantID = id
	return api.WithTenantID(api.WithRights(ctx, who.Rights(c.http)), who.Tenant, id), c.stillKnown()
}

// stillKnown refuses a call whose token has expired, or was revoked while the call lasted.
func (c *call) stillKnown() error {
	if !c.Signed {
		return nil
	}
	if secret, _, _ := c.Keys.Signer(c.caller.signature.AccessKeyID); secret != c.caller.secret {
		return c.unknownKey()
	}
	if expired := c.caller.Expired(time.Now()); expired != nil {
		return c.deny(code.TokenExpired, wire.ExpiredToken, expired.Text)
	}
	return nil
}

func (c *call) unknownKey() error {
	return c.deny(code.AuthFailed, wire.InvalidClientTokenID,
		"The access key id is unknown or was revoked: `tierq token create TENANT --sqs --role admin` makes "+
			"another one.")
}

func (c *call) badSignature(err error) error {
	if err == nil {
		return nil
	}
	return c.deny(code.AuthFailed, wire.SignatureDoesNotMatch, err.Error())
}

// deny counts a refusal as the door of tierq.v1 does, so that the same alert sees both.
func (c *call) deny(counted code.Code, kind wire.Kind, text string) error {
	c.OnRefusal(counted)
	c.denied = counted
	return kind.With("%s", text)
}
