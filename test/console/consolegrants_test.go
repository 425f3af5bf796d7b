//go:build linux && integration

package console

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/issuertest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

const loginAndTrail = `trail: {tenant: ops, queue: trail}
auth:
  required: true
  issuers:
    - issuer: %s
      audience: tierq
      rules:
        - {claim: sub, value: root, role: operator}
        - {claim: sub, value: "ann*", tenant: default, allow: ["admin:own", "consume:mail-*", "produce:orders"]}
`

// TestConsoleTokensWithGrants signs in by JWT: with another role on each queue, and as an operator who reads the trail.
func TestConsoleTokensWithGrants(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f, issuer := rig.LayFleet(t, 2, 1), issuertest.Start(t)
	for _, h := range f.Hosts {
		h.Configure(fmt.Sprintf(loginAndTrail, issuer.URL))
	}
	f.StartAll()
	jwt := func(subject string, life time.Duration) string {
		return issuer.Token(life, issuertest.Claims{"sub": subject, "groups": strings.Repeat("g", 2000)})
	}
	root := jwt("root", time.Hour)
	trail := layQueuesOfGrants(t, f, root)

	b := browser.New(t, f.Host(1))
	b.Open("queues")
	axe := loadAxe(b)
	signIn(b, jwt("ann", time.Second))
	b.See("h1", "has expired")
	signIn(b, jwt("nobody", time.Hour))
	b.See("[role=alert]", "rule")
	signIn(b, jwt("ann<img src=x>\u202e", time.Hour))
	seeRolesByQueue(b)
	b.Click("header", "Sign out")

	signIn(b, root)
	makeLimitedToken(b)
	intent := []client.Header{{Name: "kind", Value: []byte("intent")}}
	trail.publish(client.Message{Body: []byte("null"), Headers: intent})
	findInTheTrail(b, root, axe)
}

// layQueuesOfGrants returns the trail, whose first acts lie several windows before its end.
func layQueuesOfGrants(t *testing.T, f *rig.Fleet, token string) backstage {
	c := f.Client(client.Options{Token: token, Addrs: f.Addrs()[:1]})
	require.NoError(t, c.PutTenant(t.Context(), &tierqv1.Tenant{Name: "ops"}))
	trail := backstage{t, f.Client(client.Options{Token: token, Tenant: "ops"}), "trail"}
	trail.create(1, &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG})
	for _, name := range []string{"own", "mail-out", "orders", "payroll"} {
		backstage{t, c, name}.create(1, nil).populate(client.Message{Body: []byte(name + "-body")}, "packer", "why")
	}
	_, err := c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{
		Queue: "own", Name: "moving", Config: &tierqv1.GroupConfig{DeadLetterQueue: "payroll"},
	})
	require.NoError(t, err)
	trail.publish(make([]client.Message, 900)...)
	return trail
}

func seeRolesByQueue(b *browser.Browser) {
	b.See("table.queues", "own", "mail-out", "orders")
	b.SeeNone(`header a[href="#/trail"]`)
	for _, screen := range []struct{ place, text, lacks string }{
		{"", "mail-out", "Recent events"}, {"hosts", "Host 2", "Catch-up"}, {"trail", "needs an operator", "Search"},
		{"queues/orders", "Send a message", "Search|Purge"},
		{"queues/orders?tab=groups", "$default", "Try a filter|Reset"},
		{"queues/mail-out?tab=groups", "packer", "Reset|Release"},
		{"dead/orders", "role consume", "Dry run|Remove"}, {"delayed/orders", "role consume", "Reschedule"},
		{"queues/mail-out", "mail-out-body", "Send a message|Purge|Remove|Redrive"},
		{"dead/mail-out", "mail-out-body", "Dry run|Remove"}, {"delayed/mail-out", "mail-out-body", "Reschedule"},
		{"dead/own?group=moving", "Dry run", "hidden"}, {"delayed/own", "Reschedule", "role consume"},
		{"access", "admin:own, consume:mail-*, produce:orders", "Revoke"}, {"queues/own", "own-body", "role admin"},
	} {
		b.Visit(screen.place)
		b.See("main", screen.text)
		b.AwaitLoaded()
		b.SeeNone(".problem")
		require.NotRegexp(b.T, screen.lacks, b.Read("main"), screen.place)
		requireAbsent(b, "payroll")
	}
	b.Click("main", "Pause deliveries")
	b.Submit("Pause")
}

func makeLimitedToken(b *browser.Browser) {
	b.See("header nav", "Audit log")
	b.Visit("events?event=admin-call")
	b.See(".events", "Overview")
	b.Visit("")
	b.See(".events li")
	require.NotRegexp(b.T, "Overview|CreateQueue", b.Read(".events"))
	b.Visit("access")
	b.Click("main", "Create a token")
	b.Fill("dialog", "Limit to queues", "orders, mail-*")
	b.Fill("dialog", "Expires after", "0")
	b.See("dialog .problem", "1s to 3660d")
	b.Fill("dialog", "Expires after", "90d")
	b.See("dialog .command", "default --allow produce:orders --allow 'produce:mail-*' --expires 90d")
	b.Click("dialog", "Create the token")
	b.See("dialog [role=status] code")
	b.Click("dialog", "Close")
	b.See(browser.TableNamed("Tokens")+" tr:has(time)", "produce:mail-*, produce:orders")
}

func findInTheTrail(b *browser.Browser, token string, axe bool) {
	acts := browser.TableNamed("Audit log")
	b.Click("header nav", "Audit log")
	b.See(acts, "CreateGroup", "denied")
	b.See(acts+" tr", "PauseQueue", "done", `ann<img src=x>\u202e`, "own")
	inspect(b, "the trail", axe)
	b.Fill("main", "Since", "soon")
	b.Click("main", "Search")
	b.See(".problem", "Since: use")
	for label, text := range map[string]string{
		"Tenant": "default", "Queue": "own", "Operation": "create", "Caller": "root", "Since": "1h",
	} {
		b.Fill("main", label, text)
	}
	b.Click("main", "Search")
	b.See("main .command", "--tenant default")
	b.See(acts, "CreateGroup", "CreateQueue")
	require.NotRegexp(b.T, "Pause|Token|orders", b.Read(acts))

	line := b.Read("main .command code")
	same := exec.CommandContext(b.T.Context(), rig.Program(b.T), strings.Fields(line)[1:]...)
	same.Env = []string{"TIERQ_TOKEN=" + token}
	out, err := same.CombinedOutput()
	require.NoError(b.T, err, "%s", out)
	require.Regexp(b.T, `root .* CreateGroup +default +own +done`, string(out))
	requirePasted(b.T, b.T.Name(), []string{line})
	b.Click(acts, "CreateGroup")
	b.See("dialog pre", `"moving"`)
}
