package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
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

// awaitFinding waits until the console shows an operator a finding of a check, with a text in its detail.
func (f *faultFleet) awaitFinding(check, text string) {
	operator := newClient(f.T, f.dev(), client.Options{Token: operatorToken})
	f.eventually(check+": "+text, func() bool {
		o, _ := operator.Overview(f.ctx, &tierqv1.OverviewRequest{})
		return slices.ContainsFunc(o.GetFindings(), func(g *tierqv1.FindingGroup) bool {
			says := func(x *tierqv1.Finding) bool { return strings.Contains(x.Detail, text) }
			return g.Check == check && slices.ContainsFunc(g.Examples, says)
		})
	})
}

func TestRestartsDuringAnIssuersOutage(t *testing.T) {
	fleettest.Run(t, testRestartsDuringAnIssuersOutage)
}

func testRestartsDuringAnIssuersOutage(t *testing.T) {
	issuer := issuertest.Start(t)
	trust := trustIssuer(t, issuer, IssuerRule{Claim: "sub", Value: "worker", Role: "operator"})
	f := openFleet(t, layoutOf{full: 2, witnesses: 1, config: trust}, 8*time.Minute)
	token := issuer.Token(time.Hour, nil)
	stored := func(i int) string { return filepath.Join(f.configs[i].Data, "issuers.json") }
	f.eventually("stored keys", func() bool { _, err := os.Stat(stored(0)); return err == nil })
	issuer.Down.Store(true)

	f.stop(0)
	f.start(0)
	f.eventually("a healthy host", func() bool { return canServe(f.nodes[0]) && f.nodes[0].arrived() == nil })
	_, refused := f.nodes[0].access.Login(f.ctx, token)
	require.Nil(t, refused)
	f.awaitFinding("issuers", "stored keys for another 23h")

	restartWithoutKeys := func(i int) {
		f.stop(i)
		require.NoError(t, os.Remove(stored(i)))
		f.start(i)
	}
	restartWithoutKeys(0)
	f.awaitFinding("issuers", "has no keys")
	f.eventually("a host that stops a rollout", func() bool {
		err := f.nodes[0].arrived()
		return err != nil && strings.Contains(err.Error(), "OIDC issuer") && canServe(f.nodes[1])
	})
	require.False(t, canServe(f.nodes[0]))

	restartWithoutKeys(1)
	f.eventually("hosts for a balancer", func() bool { return canServe(f.nodes[0]) && canServe(f.nodes[1]) })
}

func TestAnEmptyKeySetEndsStreams(t *testing.T) { fleettest.Run(t, testAnEmptyKeySetEndsStreams) }

func testAnEmptyKeySetEndsStreams(t *testing.T) {
	issuer, keys := issuertest.New("https://login.example"), filepath.Join(t.TempDir(), "keys.json")
	require.NoError(t, os.WriteFile(keys, issuer.JWKS(), 0o600))
	trust := trustIssuer(t, issuer, IssuerRule{Claim: "sub", Value: "worker", Tenant: "default", Role: "admin"})
	f := openFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
		trust(c)
		(*c.Auth.Issuers)[0].JWKSFile = keys
	}}, 8*time.Minute)
	worker := newClient(t, f.dev(), client.Options{Token: issuer.Token(time.Hour, nil)})
	_, err := worker.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: "q"})
	require.NoError(t, err)
	_, err = worker.Publish(f.ctx, "q", client.Message{Body: []byte("x")})
	require.NoError(t, err)
	err = worker.Consume(f.ctx, "q", "", func(context.Context, *client.Delivery) error {
		return os.WriteFile(keys, []byte(`{"keys":[]}`), 0o600)
	}, client.ConsumeOptions{})
	require.True(t, code.Is(err, code.AuthFailed), "%v", err)
	f.awaitFinding("issuers", "it is empty")

	_, err = newClient(t, f.dev(), client.Options{Token: "opaque"}).ListQueues(f.ctx, "")
	require.ErrorContains(t, err, "ask the issuer for a JWT")
	_, err = newClient(t, f.dev(), client.Options{Token: NewOperatorToken()}).ListQueues(f.ctx, "")
	require.ErrorContains(t, err, "tierq token create")
}

func TestARuleThatHidesTheOperatorsRule(t *testing.T) {
	const operator = "{claim: sub, value: ann, role: operator}"
	for rules, hidden := range map[string]bool{
		"{claim: groups, value: pay, tenant: acme, role: admin}, " + operator:    true,
		`{claim: sub, value: "a*", tenant: acme, role: admin}, ` + operator:      true,
		operator + ", {claim: groups, value: pay, tenant: acme, role: admin}":    false,
		"{claim: groups, value: pay, tenant: default, role: admin}, " + operator: false,
		"{claim: sub, value: bob, tenant: acme, role: admin}, " + operator:       false,
	} {
		c, err := ParseConfig([]byte("single: true\nauth: {required: true, issuers: [{issuer: 'https://a.example', " +
			"audience: tierq, audience_claim: client_id, choose_tenant: true, rules: [" + rules + "]}]}"))
		require.NoError(t, err)
		require.Equal(t, hidden, strings.Contains(strings.Join(c.Warnings(), "\n"),
			"auth.issuers[0].rules[1]: a caller who also matches rules[0] gets the tenant acme"), rules)
	}
}

func TestAStalledAuditLogIsReported(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		want := wantTokens(t)
		f := openFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
			want(c)
			c.Trail = TrailConfig{Tenant: "default", Queue: "trail", Required: true}
		}}, 8*time.Minute)
		operator := newClient(t, f.dev(), client.Options{Token: operatorToken})
		require.NoError(t, operator.PutTenant(f.ctx, &tierqv1.Tenant{Name: "acme"}))
		f.awaitFinding("audit-log", "admin operations are refused: UNKNOWN_QUEUE")
		_, err := operator.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: "trail"})
		require.NoError(t, err)
		f.eventually("no warning", func() bool { return f.nodes[0].acts.Stalled()+f.nodes[1].acts.Stalled() == "" })
	})
}
