package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func (f *tokenFleet) scrape() string {
	transport := &http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}
	res, err := (&http.Client{Transport: transport}).Get("http://" + f.admin + "/metrics")
	require.NoError(f.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(f.t, err)
	return string(text)
}

func TestAgeOfTheLastBackup(t *testing.T) { fleettest.Run(t, testAgeOfTheLastBackup) }

func testAgeOfTheLastBackup(t *testing.T) {
	var first node.Config
	f := openTokenFleetAs(t, func(c *node.Config) {
		if c.Host == 1 {
			first = *c
		}
	})
	first.Admin, first.Data = f.admin, f.path("host-1")
	restartAsJoined := func(ago time.Duration) {
		require.NoError(t, f.hosts.Nodes[0].Close())
		fresh, err := os.Stat(t.TempDir()) // The file system has the real clock.
		require.NoError(t, err)
		at := fresh.ModTime().Add(-ago)
		require.NoError(t, os.Chtimes(filepath.Join(first.Data, "identity.json"), at, at))
		n, err := node.Open(first, node.Listeners{}, zap.NewNop())
		require.NoError(t, err)
		f.hosts.Nodes[0] = n
		require.NoError(t, n.AwaitReady(t.Context()))
	}
	const fine, never = `backup +ok`, `backup +warn .*no backup in its 48 hours`
	restartAsJoined(48 * time.Hour)
	f.ok("token create default --role backup") // The catalog is at its level now.
	f.await(fine, "doctor")
	require.NotContains(t, f.scrape(), "tierq_backup_", "a fleet without queues")

	f.ok("queue create q")
	f.await(never, "doctor")
	require.Regexp(t, `\ntierq_backup_age_seconds 17\d{4}\n`, f.scrape())
	require.Contains(t, f.scrape(), "\ntierq_backup_last_success_timestamp_seconds 0\n")
	out, _, _ := f.run("doctor --token-file", f.token("default", "admin"))
	require.NotContains(t, out, "backup")
	f.ok("snapshot save q", f.path("one queue"))
	f.ok("snapshot save --all --tenant default", f.path("one tenant"))
	f.await(never, "doctor")
	restartAsJoined(time.Hour)
	f.await(fine, "doctor")

	token, err := os.ReadFile(f.path("operator"))
	require.NoError(t, err)
	o := client.Options{Addrs: []string{f.api}, Token: strings.TrimSpace(string(token))}
	require.NoError(t, cli.WithNewClient(t.Context(), o, func(ctx context.Context, c *client.Client) error {
		st, err := c.FleetStatus(ctx)
		require.NoError(t, err)
		for _, bad := range []*tierqv1.RecordBackupRequest{{FleetId: "other"}, {FleetId: st.FleetId, AgeMs: 1 << 63}} {
			require.True(t, code.Is(c.RecordBackup(ctx, bad), code.InvalidArgument), bad)
		}
		old := &tierqv1.RecordBackupRequest{FleetId: st.FleetId, AgeMs: uint64(37 * time.Hour.Milliseconds())}
		for _, save := range []string{"snapshot save --all", "snapshot run"} {
			require.NoError(t, c.RecordBackup(ctx, old))
			f.await(`backup +warn .*the last backup began at .*, 37 hours`, "doctor")
			fleettest.Await(t, func() bool {
				r, err := c.Overview(ctx, &tierqv1.OverviewRequest{})
				return err == nil && r.Backup.GetOverdue() && strings.Contains(r.String(), "no recent backup")
			})
			f.ok(save, f.path(save))
			f.await(fine, "doctor")
		}
		return nil
	}))
	restartAsJoined(48 * time.Hour)
	f.await(fine, "doctor")
	require.Regexp(t, `\ntierq_backup_age_seconds \d\d?\n`, f.scrape())
}

func TestADevelopmentFleetNeedsNoBackup(t *testing.T) {
	fleettest.Run(t, testADevelopmentFleetNeedsNoBackup)
}

func testADevelopmentFleetNeedsNoBackup(t *testing.T) {
	d, err := node.OpenDev(node.DevConfig{Dir: t.TempDir(), API: "127.0.0.1:0"}, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	o := client.Options{Addrs: []string{d.Nodes[0].APIAddr().String()}}
	require.NoError(t, cli.WithNewClient(t.Context(), o, func(ctx context.Context, c *client.Client) error {
		_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: "q"})
		require.NoError(t, err)
		l, err := c.ListHosts(ctx)
		require.Nil(t, l.GetBackup())
		return err
	}))
}
