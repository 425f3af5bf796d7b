//go:build linux

package fault

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// TestConsoleTokens signs in to a fleet of two tenants. Each name and text of a tenant holds the tenant's name.
func TestConsoleTokens(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := layFleet(t, 2, 1)
	operatorToken, file := fmt.Sprintf("tierq-%064x", 1), filepath.Join(f.dir, "operator.token")
	require.NoError(t, os.WriteFile(file, []byte(operatorToken), 0o600))
	for _, h := range f.hosts {
		h.configure("auth: {required: true, operator_token_file: " + file + "}\n")
		h.start()
	}
	f.awaitReady()
	operator := f.client(client.Options{Token: operatorToken, Addrs: f.addrs()[:1]})
	for _, tenant := range []string{"acme", "zenith"} {
		require.NoError(t, operator.PutTenant(t.Context(), &tierqv1.Tenant{Name: tenant}))
		q := backstage{t, f.client(client.Options{Token: operatorToken, Tenant: tenant}), tenant + "-orders"}
		q.create(1, nil).populate(client.Message{Body: []byte(tenant + "-body")}, tenant+"-packer", tenant+"-reason")
	}
	admin, err := operator.CreateToken(t.Context(), &tierqv1.Token{Tenant: "acme", Roles: []string{"admin"}})
	require.NoError(t, err)

	b := newBrowser(t, f.host(1))
	b.open("")
	b.signIn(fmt.Sprintf("tierq-%064x", 2))
	b.see("[role=alert]", "refused")
	b.requireAbsent("acme", "zenith")

	b.signIn(operatorToken)
	reader := seeAllTenants(b)
	b.signOut()
	b.signIn(reader)
	seeNoChangingButton(b)
	b.signOut()
	b.signIn(operatorToken)
	revokeReader(b)
	b.signOut()
	b.signIn(reader)
	b.see("[role=alert]", "refused")

	b.signIn(admin.Token)
	seeOwnTenantOnly(b, f.host(2))
	b.visit("queues/acme-orders")
	eventually(t, readyWithin, "revoke", func() error { return operator.RevokeToken(t.Context(), admin.Id) })
	b.see("h1", "wants a token")
	b.requireAbsent("acme-body", "acme-packer")
}

func (b *browser) signIn(token string) {
	b.t.Helper()
	b.fill("main", "Token", token)
	b.click("main", "Sign in")
}

func (b *browser) signOut() {
	b.t.Helper()
	b.click("header nav", "Queues")
	b.see("table.queues", "acme-orders")
	b.click("header", "Sign out")
	b.see("h1", "wants a token")
	b.requireAbsent("acme", "zenith", "tierq-0")
	b.until("the browser keeps nothing", `() => [...Object.keys(sessionStorage), ...Object.keys(localStorage),
		...shown('input').map(e => e.value), document.cookie].join('')`)
}

// requireAbsent searches the whole document, its hidden parts and attributes too.
func (b *browser) requireAbsent(texts ...string) {
	b.t.Helper()
	document, err := evaluate[string](b, `() => document.documentElement.outerHTML`)
	require.NoError(b.t, err)
	for _, text := range texts {
		require.NotContains(b.t, document, text)
	}
}

// seeAllTenants returns a token of acme that may only consume.
func seeAllTenants(b *browser) string {
	b.see("h1", "Both queues")
	b.visit("queues")
	b.seeExactly("table.queues tbody th a", "acme/acme-orders", "zenith/zenith-orders")
	b.click("table.queues", "zenith/zenith-orders")
	b.see(".detail", "zenith-body")
	b.see(".detail .command", "--tenant zenith")

	b.visit("access")
	b.seeCell("Tenants", "zenith", "Queues", "1")
	b.click("main", "Create a token")
	b.fill("dialog", "Tenant", "acme")
	b.fill("dialog", "Roles", "consume")
	b.fill("dialog", "Name", "reader")
	b.click("dialog", "Create the token")
	token := b.read("dialog [role=status] code")
	require.Regexp(b.t, tokenPattern, token)
	b.click("dialog", "Close")
	b.see(tableNamed("Tokens"), "reader")
	b.requireAbsent(token)
	return token
}

func revokeReader(b *browser) {
	b.see("table.queues")
	b.visit("access")
	b.fill("main", "Filter tenants", "reader")
	b.click(tableNamed("Tokens"), "Revoke")
	b.fill("dialog", "Type", "acme")
	b.submit("Revoke the token")
}

// acmeScreens are the screens of acme's queue, each with a text that comes last.
var acmeScreens = [][2]string{
	{"queues/acme-orders", "acme-body"}, {"dead/acme-orders", "acme-body"}, {"delayed/acme-orders", "acme-body"},
	{"", "acme-orders"}, {"queues", "acme-orders"}, {"hosts", "Host 2"}, {"events", "Only an operator"},
	{"access", "acme"},
}

func seeNoChangingButton(b *browser) {
	b.see("table.queues")
	for _, screen := range acmeScreens {
		b.visit(screen[0])
		b.see("main", screen[1])
		b.awaitLoaded()
		b.seeNone(".problem")
		buttons, err := evaluate[[]string](b, `() => shown('main button:not(.row)').map(words)`)
		require.NoError(b.t, err)
		require.Subset(b.t, []string{"Copy", "Explain", "Show"}, buttons, "on %q", screen[0])
	}
}

// seeOwnTenantOnly also kills a host, because the findings then name queues.
func seeOwnTenantOnly(b *browser, other *host) {
	b.see("table.queues")
	for _, screen := range acmeScreens {
		b.visit(screen[0])
		b.see("main", screen[1])
		b.awaitLoaded()
		b.seeNone(".problem")
		b.requireAbsent("zenith")
	}
	for _, screen := range []string{"queues", "dead", "delayed"} {
		b.visit(screen + "/zenith-orders?tenant=zenith")
		b.see(".problem")
		b.seeNone("[data-figure], .detail")
		b.requireAbsent("zenith-body", "zenith-reason", "zenith-packer")
		b.visit(screen + "?tenant=zenith")
		b.see("main", "acme-orders")
		b.requireAbsent("zenith-")
	}
	other.kill()
	b.visit("")
	b.see("h1", "Host 2 is silent", "The only queue", "would not if")
	b.see("table.loss tr", "Host 1", "1 stands still")
	b.requireAbsent("zenith")
}
