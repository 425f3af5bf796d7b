package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
)

func TestWrongFlagsOfTrail(t *testing.T) {
	for flag, want := range map[string]string{
		"--limit=0": "--limit must be 1 to", "--limit=100001": "--limit must be 1 to", "--caller=": "--caller is empty",
		"--since=soon": "such as 2h", "--call=queue purge": "such as PurgeQueue", "--queue=a*": "queue name",
	} {
		requireUsage(t, want, "trail", flag)
	}
}

// limitedToken is token for grants, which have commas between them.
func (f *tokenFleet) limitedToken(tenant, name, grants string) string {
	f.ok("token create", tenant, "--name", name, "--allow", grants, "--file", f.path(name))
	for _, n := range f.hosts.Nodes[:2] {
		f.await("FLEET", "status --token-file", f.path(name), "--addr", n.APIAddr().String())
	}
	return f.path(name)
}

func TestTrail(t *testing.T) { fleettest.Run(t, testTrail) }

func testTrail(t *testing.T) {
	f := openTokenFleetAs(t, func(c *node.Config) { c.Trail = node.TrailConfig{Tenant: "ops", Queue: "trail"} })
	require.Contains(t, f.refused("trail"), "with `tierq tenant create ops` and `tierq queue create trail --mode log")
	f.ok("tenant create ops")
	require.Contains(t, f.refused("trail"), "with `tierq queue create trail --mode log")
	f.ok("queue create ops/trail --mode log --partitions 2")
	f.ok("queue create orders")
	deploy, auditor := f.limitedToken("default", "deploy", "admin:orders"), f.limitedToken("ops", "a", "consume:trail")
	require.Contains(t, f.refused("trail --token-file", deploy), "use an operator's token")
	f.ok("queue purge orders --all --token-file", deploy)
	f.refused("queue delete payroll --token-file", deploy)
	f.await(`DeleteQueue .* refused +NOT_PERMITTED`, "trail --caller deploy")
	f.await(`deploy .* done`, "trail --call Purge")
	require.Equal(t, []string{"deploy PurgeQueue done"}, f.rows("caller call outcome",
		"trail --queue default/orders --call purge --since 1h --token-file", auditor))
	require.Empty(t, f.rows("call", "trail --queue ops/orders"))
	require.Equal(t, []string{"CreateToken true"}, f.rows("call cut", "trail --caller operator_file --limit 1"))

	for _, body := range []string{
		`{"id":"x","kind":"intent","time":"2030-01-02T03:04:05Z","caller":{"subject":"a\u001b[2J\n"},"call":"Lone"}`,
		"no record", "[]",
	} {
		f.ok("send ops/trail --partition 0 --header kind=intent", body)
	}
	out, _ := f.ok("trail")
	require.Regexp(t, `\n2030-01-02T03:04:05Z +a[^\x1b\n]* Lone .* unknown`, out)
	require.Empty(t, f.rows("group", "group list ops/trail"), "nothing is consumed")
}
