//go:build linux && integration

package console

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestConsoleTokens signs in to a fleet of two tenants. Each name and text of a tenant holds the tenant's name.
func TestConsoleTokens(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	operatorToken, file := fmt.Sprintf("tierq-%064x", 1), filepath.Join(f.Dir, "operator.token")
	require.NoError(t, os.WriteFile(file, []byte(operatorToken), 0o600))
	for _, h := range f.Hosts {
		h.Configure("auth: {required: true, operator_token_file: " + file + "}\n")
		h.Start()
	}
	f.AwaitReady()
	operator := f.Client(client.Options{Token: operatorToken, Addrs: f.Addrs()[:1]})
	for _, tenant := range []string{"acme", "zenith"} {
		quotas := &tierqv1.Tenant{Name: tenant, MaxQueues: uint32(len(tenant))}
		require.NoError(t, operator.PutTenant(t.Context(), quotas))
		q := backstage{t, f.Client(client.Options{Token: operatorToken, Tenant: tenant}), tenant + "-orders"}
		q.create(1, nil).populate(client.Message{Body: []byte(tenant + "-body")}, tenant+"-packer", tenant+"-reason")
	}
	admin, err := operator.CreateToken(t.Context(), &tierqv1.Token{Tenant: "acme", Roles: []string{"admin"}})
	require.NoError(t, err)

	b := browser.New(t, f.Host(1))
	b.Open("")
	signIn(b, fmt.Sprintf("tierq-%064x", 2))
	b.See("[role=alert]", "refused")
	requireAbsent(b, "acme", "zenith")

	signIn(b, operatorToken)
	reader := seeAllTenants(b)
	signOut(b)
	signIn(b, reader)
	seeNoChangingButton(b)
	b.See("[data-quota=Queues]", "1 of 4")
	line := strings.Fields(b.Read("main .command code"))
	own := exec.CommandContext(t.Context(), rig.Program(t), line[1:]...)
	own.Env = []string{"TIERQ_TOKEN=" + reader}
	out, err := own.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `^TENANT +MAX_QUEUES.*\nacme +4 .*\n$`, string(out))
	requirePasted(t, advised.ByTenant, []string{strings.Join(line, " ")})
	signOut(b)
	signIn(b, operatorToken)
	revokeReader(b)
	signOut(b)
	signIn(b, reader)
	b.See("[role=alert]", "refused")

	signIn(b, admin.Token)
	seeOwnTenantOnly(b, f.Host(2))
	b.Visit("queues/acme-orders")
	rig.Eventually(t, rig.ReadyWithin, "revoke", func() error { return operator.RevokeToken(t.Context(), admin.Id) })
	b.See("h1", "needs a token")
	requireAbsent(b, "acme-body", "acme-packer")
}

func signIn(b *browser.Browser, token string) {
	b.T.Helper()
	b.Fill("main", "Token", token)
	b.Click("main", "Sign in")
}

func signOut(b *browser.Browser) {
	b.T.Helper()
	b.Click("header nav", "Queues")
	b.See("table.queues", "acme-orders")
	b.Click("header", "Sign out")
	b.See("h1", "needs a token")
	requireAbsent(b, "acme", "zenith", "tierq-0")
	b.Until("the browser keeps nothing", `() => [...Object.keys(sessionStorage), ...Object.keys(localStorage),
		...shown('input').map(e => e.value), document.cookie].join('')`)
}

// requireAbsent searches the whole document, its hidden parts and attributes too.
func requireAbsent(b *browser.Browser, texts ...string) {
	b.T.Helper()
	document, err := browser.Evaluate[string](b, `() => document.documentElement.outerHTML`)
	require.NoError(b.T, err)
	for _, text := range texts {
		require.NotContains(b.T, document, text)
	}
}

// seeAllTenants returns a token of acme that may only consume.
func seeAllTenants(b *browser.Browser) string {
	b.See("h1", "2 messages are dead letters")
	b.Visit("queues")
	b.SeeExactly("table.queues tbody th a", "acme/acme-orders", "zenith/zenith-orders")
	b.Click("table.queues", "zenith/zenith-orders")
	b.Click(browser.TableNamed("Messages"), "1")
	b.See(".detail", "zenith-body")
	b.See(".detail .command", "--tenant zenith")

	b.Visit("access")
	b.SeeCell("Tenants", "zenith", "Queues", "1 of 6")
	b.Click("main", "Create a token")
	b.Fill("dialog", "Tenant", "acme")
	b.Fill("dialog", "Roles", "consume")
	b.Fill("dialog", "Name", "reader")
	b.Click("dialog", "Create the token")
	token := b.Read("dialog [role=status] code")
	require.Regexp(b.T, browser.TokenPattern, token)
	b.Click("dialog", "Close")
	b.See(browser.TableNamed("Tokens"), "reader")
	b.Until("the dialog has been removed", `() => document.querySelector('dialog [role=status]') ? 'its content' : ''`)
	requireAbsent(b, token)
	return token
}

func revokeReader(b *browser.Browser) {
	b.See("table.queues")
	b.Visit("access")
	b.Fill("main", "Filter tenants", "reader")
	b.Click(browser.TableNamed("Tokens"), "Revoke")
	b.Fill("dialog", "Type", "acme")
	b.Submit("Revoke the token")
}

// acmeScreens are the screens of acme's queue, each with a text that comes last.
var acmeScreens = [][2]string{
	{"queues/acme-orders", "acme-body"}, {"dead/acme-orders", "acme-body"}, {"delayed/acme-orders", "acme-body"},
	{"", "acme-orders"}, {"queues", "acme-orders"}, {"hosts", "Host 2"}, {"events", "Only an operator"},
	{"queues/acme-orders?tab=groups", "acme-packer"}, {"queues/acme-orders?tab=schedules", "no schedule"},
	{"queues/acme-orders?tab=partitions", "host 2"}, {"schedules", "No queue has"}, {"access", "acme"},
}

func seeNoChangingButton(b *browser.Browser) {
	b.See("table.queues")
	for _, screen := range acmeScreens {
		b.Visit(screen[0])
		b.See("main", screen[1])
		b.AwaitLoaded()
		b.SeeNone(".problem")
		buttons, err := browser.Evaluate[[]string](b, `() => shown('main button:not(.row)').map(words)`)
		require.NoError(b.T, err)
		reading := []string{"Copy", "Explain", "List the holds", "More filters", "Search", "Try a filter"}
		require.Subset(b.T, reading, buttons, "on %q", screen[0])
	}
}

// seeOwnTenantOnly also kills a host, because the findings then name queues.
func seeOwnTenantOnly(b *browser.Browser, other *rig.Host) {
	b.See("table.queues")
	for _, screen := range acmeScreens {
		b.Visit(screen[0])
		b.See("main", screen[1])
		b.AwaitLoaded()
		b.SeeNone(".problem")
		requireAbsent(b, "zenith")
	}
	for _, screen := range []string{"queues", "dead", "delayed"} {
		b.Visit(screen + "/zenith-orders?tenant=zenith")
		b.See(".problem")
		b.SeeNone("[data-figure], .detail, .jobs")
		requireAbsent(b, "zenith-body", "zenith-reason", "zenith-packer")
		b.Visit(screen + "?tenant=zenith")
		b.See("main", "acme-orders")
		requireAbsent(b, "zenith-")
	}
	other.Kill()
	b.Visit("")
	b.See("h1", "Host 2 is silent", "1 message is a dead letter", "The only queue would fail if")
	b.See("table.loss tr", "Host 1", "1 unavailable")
	b.See(".needs > [data-check=hosts] [data-effect=next-loss]", "acme-orders/0")
	b.SeeNone(".needs > [data-check]:not([data-check=hosts])")
	requireAbsent(b, "zenith")
}
