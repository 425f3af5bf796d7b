package login

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
)

// Rule gives either Roles or Grants in a tenant to the tokens whose claim has a value. A final * in Value stands for
// any rest.
type Rule struct {
	Claim, Value string
	Tenant       string
	Roles        api.Role
	Grants       api.Grants
}

// bearerBy adds up the matching rules of the first matching rule's tenant. Without a match the bearer has no role.
func bearerBy(rules []Rule, claims claimSet) (b api.Bearer) {
	for _, r := range rules {
		if (b.Tenant == "" || b.Tenant == r.Tenant) && r.matches(claims) {
			b.Tenant, b.Roles, b.Grants = r.Tenant, b.Roles|r.Roles, b.Grants.Join(r.Grants)
		}
	}
	if b.Grants == "" || b.Roles&(api.RoleAdmin|api.RoleOperator) != 0 {
		b.Grants = ""
		return b
	}
	for _, role := range catalog.Roles(b.Roles).Names() {
		b.Grants = b.Grants.Join(api.Grants(role + ":*"))
	}
	b.Roles = b.Grants.Roles()
	return b
}

func (r Rule) matches(claims claimSet) bool {
	// Many issuers let a user enter any address.
	if r.Claim == "email" && slices.Contains(claims.values("email_verified"), "false") {
		return false
	}
	prefix, isPrefix := strings.CutSuffix(r.Value, "*")
	return slices.ContainsFunc(claims.values(r.Claim), func(value string) bool {
		return value == r.Value || isPrefix && strings.HasPrefix(value, prefix)
	})
}

type claimSet map[string]any

// UnmarshalJSON keeps all digits of a number, which may be an id.
func (c *claimSet) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

// values returns a claim as texts: one for each element of a list, and for each word of OAuth's scope.
func (c claimSet) values(name string) (out []string) {
	claim := c.find(name)
	if words, ok := claim.(string); ok && (name == "scope" || name == "scp") {
		return strings.Fields(words)
	}
	list, isList := claim.([]any)
	if !isList {
		list = []any{claim}
	}
	for _, value := range list {
		switch value.(type) {
		case string, bool, json.Number:
			out = append(out, fmt.Sprint(value))
		}
	}
	return out
}

// find follows dots into objects. A name may have dots of its own, as in kubernetes.io.namespace.
func (c claimSet) find(path string) any {
	if claim, ok := c[path]; ok {
		return claim
	}
	for i := range len(path) {
		if inner, ok := c[path[:i]].(map[string]any); ok && path[i] == '.' {
			return claimSet(inner).find(path[i+1:])
		}
	}
	return nil
}
