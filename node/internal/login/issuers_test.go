package login

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// withIssuer gives a test a login that returns the bearer and the text of the refusal.
func withIssuer(t *testing.T, c Issuer, test func(login func(tenant string, c claims) (api.Bearer, string))) {
	faketime.Test(t, func(t *testing.T) {
		i := issuertest.New(c.Name)
		c.Audience = issuertest.Audience
		v := run(t, offline(New([]Issuer{c}, zap.NewNop()), i))
		test(func(tenant string, c claims) (api.Bearer, string) {
			token := i.Token(time.Hour, c)
			_, _ = v.Login(t.Context(), token) // The cache must not decide the tenant.
			b, refused := v.Login(api.WithTenant(t.Context(), tenant), token)
			if refused != nil {
				require.NotEqual(t, code.Unavailable, refused.Code)
				return b, refused.Text
			}
			return b, ""
		})
	})
}

func TestTokensOfRealIssuers(t *testing.T) {
	rules := []Rule{
		{Claim: "groups", Value: "pay", Tenant: "acme", Roles: api.RoleConsume},
		{Claim: "email", Value: "a@example.com", Tenant: "acme", Roles: api.RoleConsume},
	}
	pointer := claims{"_claim_names": claims{"groups": "s"}, "_claim_sources": claims{"s": claims{"endpoint": "e"}}}
	for name, c := range map[string]struct {
		issuer, audienceClaim string
		claims                claims
		refusal               string
	}{
		"Cognito":        {"", "client_id", claims{"groups": "pay", "aud": nil, "client_id": "tierq"}, ""},
		"its ID token":   {"", "client_id", claims{"groups": "pay"}, ""},
		"no setting":     {"", "", claims{"groups": "pay", "aud": nil, "client_id": "tierq"}, "set audience_claim"},
		"another client": {"", "client_id", claims{"groups": "pay", "aud": nil, "client_id": "x"}, "its client_id"},
		"another API":    {"", "client_id", claims{"groups": "pay", "aud": "x", "client_id": "tierq"}, "another aud"},
		"Google":         {googleIssuer, "", claims{"groups": "pay", "iss": "accounts.google.com"}, ""},
		"not Google":     {"", "", claims{"groups": "pay", "iss": "login.example"}, "auth.issuers"},
		"numeric jti":    {"", "", claims{"groups": "pay", "jti": 7}, ""},
		"Entra":          {"", "", claims{"email": "a@example.com", "xms_edov": true}, ""},
		"unverified":     {"", "", claims{"email": "a@example.com", "xms_edov": false}, "not verified"},
		"as text":        {"", "", claims{"email": "a@example.com", "xms_edov": "0"}, "not verified"},
		"many groups":    {"", "", pointer, "left the claim groups out"},
		"hasgroups":      {"", "", claims{"hasgroups": true}, "left the claim groups out"},
		"other groups":   {"", "", claims{"groups": "x"}, "adds a rule"},
		"nobody":         {"", "", claims{"groups": "pay", "sub": nil}, "names no caller"},
	} {
		issuer := Issuer{Source: Source{Name: "https://login.example"}, AudienceClaim: c.audienceClaim, Rules: rules}
		if c.issuer != "" {
			issuer.Name = c.issuer
		}
		withIssuer(t, issuer, func(login func(string, claims) (api.Bearer, string)) {
			_, refusal := login("", c.claims)
			require.Equal(t, c.refusal == "", refusal == "", "%s: %s", name, refusal)
			require.Contains(t, refusal, c.refusal, name)
		})
	}
}

func TestACallerWithoutSubHasAName(t *testing.T) {
	rules := []Rule{{Claim: "azp", Value: "shop", Tenant: "acme", Roles: api.RoleAdmin}}
	issuer := Issuer{Source: Source{Name: "i"}, Rules: rules}
	withIssuer(t, issuer, func(login func(string, claims) (api.Bearer, string)) {
		b, _ := login("", claims{"sub": nil, "azp": "shop", "email": "a@example.com", "email_verified": false})
		require.Equal(t, api.Identity{Issuer: "i", Subject: "shop", SubjectClaim: "azp"}, b.Identity)
		b, _ = login("", claims{"sub": nil, "azp": "shop", "preferred_username": "ann"})
		require.Equal(t, api.Identity{Issuer: "i", Subject: "ann", SubjectClaim: "preferred_username"}, b.Identity)
	})
}

func TestChoiceOfTenant(t *testing.T) {
	rules := []Rule{
		{Claim: "groups", Value: "a", Tenant: "a", Roles: api.RoleAdmin},
		{Claim: "groups", Value: "b", Tenant: "b", Roles: api.RoleConsume},
		{Claim: "groups", Value: "c", Tenant: "c", Roles: api.RoleAdmin},
	}
	for _, choose := range []bool{false, true} {
		issuer := Issuer{Source: Source{Name: "i"}, Rules: rules, ChooseTenant: choose}
		withIssuer(t, issuer, func(login func(string, claims) (api.Bearer, string)) {
			for _, named := range []string{"", "a", "b", "c"} {
				want := api.Caller{Tenant: "a", Roles: api.RoleAdmin}
				if choose && named == "b" {
					want = api.Caller{Tenant: "b", Roles: api.RoleConsume}
				}
				b, _ := login(named, claims{"groups": []string{"a", "b"}})
				require.Equal(t, want, b.Caller)
			}
		})
	}
}

func TestPathsOfClaims(t *testing.T) {
	var c claimSet
	require.NoError(t, json.Unmarshal([]byte(`{
		"resource_access": {"shop": {"roles": ["x"]}, "shop.api": {"roles": ["send"]}},
		"urn:zitadel:iam:org:project:roles": {"admin": {"1": "example.com"}, "off": false, "none": null},
		"orgs": [{"name": "a", "teams": [{"id": 1}]}, "text", {"name": "b"}]}`), &c))
	for path, want := range map[string][]string{
		"resource_access.shop.api.roles":          {"send"},
		"resource_access.shop.roles":              {"x"},
		"urn:zitadel:iam:org:project:roles.@keys": {"admin"},
		"urn:zitadel:iam:org:project:roles":       nil,
		"orgs.name":                               {"a", "b"},
		"orgs.teams.id":                           {"1"},
	} {
		require.Equal(t, want, c.values(path), path)
	}
}
