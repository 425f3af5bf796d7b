package login

import (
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

// bearerBy adds up the matching rules of a tenant; "" is the first matching rule's tenant. Without a match the bearer
// has no role.
func bearerBy(rules []Rule, claims claimSet, tenant string) (b api.Bearer) {
	b.Tenant = tenant
	for _, r := range rules {
		if (b.Tenant == "" || b.Tenant == r.Tenant) && r.matches(claims) {
			b.Tenant, b.Roles, b.Grants = r.Tenant, b.Roles|r.Roles, b.Grants.Join(r.Grants)
		}
	}
	if b.Grants == "" || b.Roles&(api.RoleAdmin|api.RoleOperator|api.RoleBackup) != 0 {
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
	if r.Claim == "email" && claims.emailIsUnverified() {
		return false
	}
	return slices.ContainsFunc(claims.values(r.Claim), r.accepts)
}

func (r Rule) accepts(value string) bool {
	prefix, isPrefix := strings.CutSuffix(r.Value, "*")
	return value == r.Value || isPrefix && strings.HasPrefix(value, prefix)
}

// singleValued holds claims that have one value, so that two rules on such a claim may exclude each other.
var singleValued = append([]string{"oid", "tid"}, callerClaims...)

// Hides reports whether a token may match both r and a later rule for operators, and then gets r's tenant instead.
func (r Rule) Hides(later Rule) bool {
	if later.Roles&api.RoleOperator == 0 || r.Roles&api.RoleOperator != 0 || r.Tenant == later.Tenant {
		return false
	}
	return r.Claim != later.Claim || !slices.Contains(singleValued, r.Claim) ||
		r.accepts(strings.TrimSuffix(later.Value, "*")) || later.accepts(strings.TrimSuffix(r.Value, "*"))
}
