package main

import (
	"encoding/json"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

func TestOverviewAgreesWithDoctor(t *testing.T) { fleettest.Run(t, testOverviewAgreesWithDoctor) }

func testOverviewAgreesWithDoctor(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant put acme --max-partitions 2")
	f.ok("queue create wide --partitions 2 --tenant acme")
	f.ok("group create wide g --tenant acme")
	f.ok("queue create small --max-messages 1")
	f.ok("send small x")
	acme := f.token("acme", "admin")
	own, _ := f.ok("tenant describe --token-file " + f.token("acme", "produce"))
	require.Regexp(t, `^TENANT .*\nacme +0 +0 +1 +0 +0 +0 +2 +2 .*\n$`, own)
	for line, refusal := range map[string]string{
		"--tenant default --token-file " + acme: "the token is for another tenant", "--tenant nobody": "nobody",
	} {
		out, errs, _ := f.run("tenant describe " + line)
		require.Empty(t, out)
		require.Contains(t, errs, refusal)
	}
	require.NoError(t, f.hosts.Nodes[1].Close())

	monitor := tierqv1connect.NewMonitorServiceClient(http.DefaultClient, "http://"+f.api)
	durations := regexp.MustCompile(`\d+ ms`)
	text := func(check, result, subject, detail string) string {
		return check + " " + result + " " + subject + ": " + durations.ReplaceAllString(detail, "N ms")
	}
	for file, checks := range map[string][]string{
		f.path("operator"): {"hosts", "copies", "next-loss", "limits", "tenant-quotas"},
		acme:               {"hosts", "copies", "next-loss"},
	} {
		token, err := os.ReadFile(file)
		require.NoError(t, err)
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			var rows []struct{ Check, Result, Subject, Detail string }
			out, _, _ := f.run("--json doctor --token-file", file)
			require.NoError(c, json.Unmarshal([]byte(out), &rows))
			var printed, shown, found []string
			for _, r := range rows {
				if r.Result != "ok" && r.Check != "digests" && r.Check != "stats" {
					printed = append(printed, text(r.Check, r.Result, r.Subject, r.Detail))
				}
			}
			req := connect.NewRequest(&tierqv1.OverviewRequest{AllTenants: true})
			req.Header().Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
			overview, err := monitor.Overview(t.Context(), req)
			require.NoError(c, err)
			for _, g := range overview.Msg.Findings {
				found = append(found, g.Check)
				for _, e := range g.Examples {
					shown = append(shown, text(g.Check, g.Result, e.Subject, e.Detail))
				}
			}
			require.Subset(c, found, checks)
			require.ElementsMatch(c, printed, shown)
		}, time.Minute, 100*time.Millisecond)
	}
}
