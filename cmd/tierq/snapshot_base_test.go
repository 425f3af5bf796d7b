package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// TestSnapshotOnBase chains saves of a queue, the fleet and a tenant, and restores without their bases.
func TestSnapshotOnBase(t *testing.T) { fleettest.Run(t, testSnapshotOnBase) }

func testSnapshotOnBase(t *testing.T) {
	f := openTokenFleet(t)
	send := func(tenant string, count int) {
		for i := range count {
			f.ok("send orders --tenant", tenant, fmt.Sprint(i, tenant, strings.Repeat("x", 4096)))
		}
	}
	f.ok("queue create orders")
	send("default", 100)
	f.ok("snapshot save orders", f.path("monday"))

	send("default", 1)
	f.ok("tenant put acme")
	f.ok("queue create orders --tenant acme")
	send("acme", 5)
	rows := f.rows("tenant written reused", "snapshot save --all --base", f.path("monday"), f.path("tuesday"))
	require.Regexp(t, `^acme \d+ 0$`, rows[0])
	var written, reused float64
	_, err := fmt.Sscanf(rows[1], "default %g %g", &written, &reused)
	require.NoError(t, err)
	t.Logf("1 %% changed: %.0f bytes written, %.0f reused (%.2f %%)", written, reused, 100*written/reused)
	require.LessOrEqual(t, written, 0.03*reused)

	_, notes := f.ok("snapshot save --all --tenant acme --base", f.path("tuesday"), f.path("acme"))
	require.Regexp(t, `\d+ bytes written .*, \d{5} bytes reused`, notes)
	_, notes, exit := f.run("snapshot save --all --base", f.path("tuesday"), f.path("tuesday"))
	require.NotZero(t, exit)
	require.Contains(t, notes, "holds a backup already")

	require.NoError(t, os.RemoveAll(f.path("monday")))
	fresh := openTokenFleet(t)
	fresh.ok("snapshot restore", f.path("tuesday"))
	fresh.ok("shard digest orders --wait")
	fresh.ok("snapshot save --all", f.path("restored"))
	f.ok("snapshot save --all", f.path("original"))
	require.Equal(t, f.digests(f.path("original")), f.digests(f.path("restored")))

	require.NoError(t, os.RemoveAll(f.path("tuesday")))
	require.Equal(t, f.rows("bytes", "snapshot verify", f.path("acme")),
		f.rows("bytes", "snapshot list", f.path("acme")))
}

func TestSnapshotRefusesBase(t *testing.T) { fleettest.Run(t, testSnapshotRefusesBase) }

func testSnapshotRefusesBase(t *testing.T) {
	s := newShell(t, 1)
	unfinished, damaged, dir := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "new")
	manifest := filepath.Join(damaged, "manifest.json")
	require.NoError(t, os.WriteFile(manifest, []byte("{"), 0o600))
	for base, want := range map[string]int{
		dir: exitUsage, unfinished: exitUsage, manifest: exitUsage, damaged: exitRefused,
	} {
		_, errs, exit := s.run("snapshot", "save", "--all", "--base", base, dir)
		require.Equal(t, want, exit, errs)
		require.Contains(t, errs, "give --base")
		require.NoDirExists(t, dir)
	}
}
