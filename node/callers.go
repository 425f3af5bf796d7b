package node

import (
	"crypto/subtle"
	"net/http"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// bearer finds who bears a token. A token of the fleet is good as long as this host's copy of the catalog has it.
func (n *Node) bearer(text string) (api.Caller, bool) {
	hash, ok := catalog.HashAccessToken(text)
	if !ok {
		return api.Caller{}, false
	}
	if o := n.access.operator; o != nil && subtle.ConstantTimeCompare(hash[:], o[:]) == 1 {
		return api.Caller{Tenant: catalog.DefaultTenant, Roles: api.RoleOperator}, true
	}
	t, ok := n.view().TokenOf(hash)
	return api.Caller{Tenant: t.Tenant, Roles: api.Role(t.Roles)}, ok
}

// guard wraps the API's handler. Where no tokens are wanted every caller is an operator, and may name a tenant.
func (n *Node) guard(next http.Handler, onRefusal func(code.Code)) http.Handler {
	if !n.access.required {
		return api.NamedTenant(next)
	}
	return api.Authorize(n.bearer, onRefusal, next)
}
