package main

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
)

func TestBackupsKeepLabels(t *testing.T) { fleettest.Run(t, testBackupsKeepLabels) }

func testBackupsKeepLabels(t *testing.T) {
	f, fresh := openTokenFleet(t), openTokenFleet(t)
	labels := api.Labels{"sqs.Policy": `{"a": "<b>"}`, "é": "line\nend\x1b"}
	requireLabels := func(f *tokenFleet, line string) {
		t.Helper()
		out, _ := f.ok("--json queue describe " + line)
		var described struct{ Labels api.Labels }
		require.NoError(t, json.Unmarshal([]byte(out), &described))
		require.Equal(t, labels, described.Labels)
	}
	f.ok("tenant put acme")
	acme := api.WithTenant(t.Context(), "acme")
	_, _, err := f.hosts.Nodes[0].CreateQueue(acme, api.CreateQueue{Name: "q", Labels: &labels})
	require.NoError(t, err)
	out, _ := f.ok("queue describe q --tenant acme")
	require.Contains(t, out, `"line\nend\x1b"`)

	f.ok("snapshot save q --tenant acme", f.path("one"))
	f.ok("snapshot restore --as copy --tenant acme", f.path("one"))
	requireLabels(f, "copy --tenant acme")

	f.ok("snapshot save --all --base", f.path("one"), f.path("all"))
	fresh.ok("snapshot restore", f.path("all"))
	requireLabels(fresh, "q --tenant acme")
}
