package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/issuertest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// trustIssuer makes a host require tokens, and take the JWTs of an issuer.
func trustIssuer(t *testing.T, issuer *issuertest.Issuer, rules ...IssuerRule) func(*Config) {
	want := wantTokens(t)
	return func(c *Config) {
		want(c)
		c.Auth.Issuers = &[]IssuerConfig{{Issuer: issuer.URL, Audience: issuertest.Audience, Rules: rules}}
	}
}

func TestFleetStartsWhileItsIssuerIsDown(t *testing.T) {
	fleettest.Run(t, testFleetStartsWhileItsIssuerIsDown)
}

func testFleetStartsWhileItsIssuerIsDown(t *testing.T) {
	down, up := issuertest.Start(t), issuertest.Start(t)
	down.Down.Store(true)
	rules := []IssuerRule{{Claim: "sub", Value: "worker", Tenant: "acme", Allow: []string{"admin:orders"}}}
	trust := trustIssuer(t, down, rules...)
	d, _ := devFleet(t, func(c *Config) {
		trust(c)
		*c.Auth.Issuers = append(*c.Auth.Issuers, IssuerConfig{Issuer: up.URL, Audience: "tierq", Rules: rules})
	})
	as := func(token string) *client.Client {
		c, err := client.New(client.Options{Addrs: []string{d.Nodes[0].APIAddr().String()}, Token: token})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		return c
	}
	worker, orders := as(up.Token(time.Hour, nil)), &tierqv1.CreateQueueRequest{Name: "orders"}
	_, err := worker.CreateQueue(t.Context(), orders)
	require.True(t, code.Is(err, code.NotPermitted), "a rule creates no tenant: %v", err)
	require.NoError(t, as(operatorToken).PutTenant(t.Context(), &tierqv1.Tenant{Name: "acme"}))
	_, err = worker.CreateQueue(t.Context(), orders)
	require.NoError(t, err)
	_, err = worker.Publish(t.Context(), "orders", client.Message{Body: []byte("x")})
	require.NoError(t, err)

	_, refused := d.Nodes[0].access.Login(t.Context(), down.Token(time.Hour, nil))
	require.Equal(t, code.Unavailable, refused.Code)
	require.LessOrEqual(t, up.Fetches.Load(), int64(2), "the witness calls no issuer")
}

func TestIssuersInTheFile(t *testing.T) {
	const good = `single: true
auth:
  required: true
  issuers:
    - issuer: https://login.example.com
      audience: tierq
      rules:
        - {claim: groups, value: ops, role: operator}
        - {claim: sub, value: "shop:*", tenant: acme, allow: [produce:orders]}
`
	c, err := ParseConfig([]byte(good))
	require.NoError(t, err)
	(*c.Auth.Issuers)[0].Rules[1].Tenant = ""
	require.ErrorContains(t, c.Validate(), "(Config.Auth.Issuers[0].Rules[1].Tenant)")
	for _, c := range [][3]string{
		{"required: true", "required: false", "line 4: auth.issuers: set auth.required"},
		{"https:", "http:", "line 5: auth.issuers[0].issuer: use https"},
		{"https://", "", "line 5: auth.issuers[0].issuer: write a URL"},
		{"audience: tierq", "", "auth.issuers[0].audience: write the aud"},
		{"tierq", "tierq\n      token_file: t", "line 7: auth.issuers[0].token_file: set jwks_url"},
		{"tierq", "tierq\n      jwks_file: k\n      ca: c", "line 7: auth.issuers[0].jwks_file:"},
		{"value: ops, ", "", "line 8: auth.issuers[0].rules[0].value: write"},
		{"operator", "root", "line 8: auth.issuers[0].rules[0].role:"},
		{"operator", "admin", "line 8: auth.issuers[0].rules[0].tenant:"},
		{"shop:*", "*@example.com", "line 9: auth.issuers[0].rules[1].value: only the last"},
		{"[produce:orders]", "[]", "line 9: auth.issuers[0].rules[1].allow: set either"},
		{"acme", "acme, role: admin", "line 9: auth.issuers[0].rules[1].allow: set either"},
		{"produce:orders", "operator:orders", "line 9: auth.issuers[0].rules[1].allow: \"operator:orders\": the role"},
	} {
		_, err := ParseConfig([]byte(strings.Replace(good, c[0], c[1], 1)))
		require.ErrorContains(t, err, c[2])
	}
}
