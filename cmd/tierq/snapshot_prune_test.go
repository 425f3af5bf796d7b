package main

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// client returns an operator's client that lasts as long as the test.
func (f *tokenFleet) client(tenant string) *client.Client {
	a, flags := &cli.App{}, pflag.NewFlagSet("", pflag.ContinueOnError)
	a.RegisterFlags(flags)
	require.NoError(f.t, flags.Parse([]string{"--addr", f.api, "--token-file", f.path("operator")}))
	o, err := a.ClientOptions()
	require.NoError(f.t, err)
	o.Tenant = tenant
	c, err := client.New(o)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// fleetOf is a backup.Fleet that makes all calls through c.
func fleetOf(c backup.Client) backup.Fleet {
	return backup.Fleet{As: func(_ context.Context, _ string, do func(backup.Client) error) error { return do(c) }}
}

type fullDisk struct{ *client.Client }

func (fullDisk) SaveShard(context.Context, string, string, uint32, io.Writer) error {
	return &fs.PathError{Op: "write", Path: "orders.0.stream.tmp", Err: syscall.ENOSPC}
}

func TestAFullBackupDisk(t *testing.T) { fleettest.Run(t, testAFullBackupDisk) }

func testAFullBackupDisk(t *testing.T) {
	f := openTokenFleet(t)
	dir := f.path("backups")
	f.ok("queue create orders")
	f.ok("send orders", strings.Repeat("x", 50_000))
	made := []string{f.runBackup(dir), f.runBackup(dir), f.runBackup(dir)}
	f.await(`"stored_bytes": ?50`, "tenant list --json")

	_, err := fleetOf(fullDisk{f.client("")}).Run(t.Context(), dir, 1, nil)
	require.ErrorIs(t, err, backup.ErrDiskFull)
	require.Regexp(t, `the backup needs up to about \d\d ?KiB, and .* has \d+ ?[KMGT]iB free`, err.Error())
	require.Equal(t, made, datedIn(t, dir))

	require.NoError(t, f.hosts.Close())
	f.hosts.Nodes = nil
	ofAnotherFleet := filepath.Join(dir, "2001-01-01T000000Z-00000000-000001")
	interrupted := made[2] + ".tmp"
	require.NoError(t, os.Mkdir(ofAnotherFleet, 0o700))
	require.NoError(t, os.Mkdir(interrupted, 0o700))
	require.Equal(t, []string{made[0], interrupted}, f.rows("dir", "snapshot prune --keep 2 --dry-run", dir))
	require.Len(t, datedIn(t, dir), 5)
	require.Equal(t, []string{made[1], made[0], interrupted}, f.rows("dir", "snapshot prune --keep 1", dir))
	require.ElementsMatch(t, []string{ofAnotherFleet, made[2]}, datedIn(t, dir))
	f.ok("snapshot verify", filepath.Join(dir, "latest"))

	for _, args := range [][]string{{dir, "--keep", "0"}, {t.TempDir()}, {f.path("missing")}} {
		_, notes, exit := f.run("snapshot prune", args...)
		require.Equal(t, exitUsage, exit, notes)
	}
	require.NoDirExists(t, f.path("missing"))
}
