package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
)

// runBackup runs `tierq snapshot run` with some flags, and returns the new backup.
func (f *tokenFleet) runBackup(dir string, flags ...string) string {
	f.t.Helper()
	made := f.rows("dir", "snapshot run "+dir, flags...)
	require.Len(f.t, made, 1)
	require.Equal(f.t, made[0], latestIn(f.t, dir))
	return made[0]
}

func latestIn(t *testing.T, dir string) string {
	target, err := os.Readlink(filepath.Join(dir, "latest"))
	require.NoError(t, err)
	return filepath.Join(dir, target)
}

// datedIn lists the entries of dir whose names begin with a year.
func datedIn(t *testing.T, dir string) []string {
	found, err := filepath.Glob(filepath.Join(dir, "2???-*"))
	require.NoError(t, err)
	return found
}

func TestBackupOfAFleetWithoutAQuorumIsToBeRepeated(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openTokenFleet(t)
		dir := f.path("backups")
		f.ok("queue create orders")
		_, notes, exit := f.run("snapshot run", dir, "--token-file", f.token("default", "produce"))
		require.Equal(t, exitRefused, exit, notes)

		require.NoError(t, f.hosts.Nodes[1].Close())
		require.NoError(t, f.hosts.Nodes[2].Close())
		<-time.After(30 * time.Second)
		_, notes, exit = f.run("snapshot run", dir)
		require.Contains(t, notes, "NO_LEADER")
		require.Equal(t, exitUnreachable, exit, notes)
	})
}

func TestAMonthOfBackups(t *testing.T) { fleettest.Run(t, testAMonthOfBackups) }

func testAMonthOfBackups(t *testing.T) {
	f := openTokenFleet(t)
	dir, token := f.path("backups"), f.token("default", "backup")
	_, notes := f.ok("backup run", dir, "--token-file", token)
	require.Contains(t, notes, "no queues")
	require.Empty(t, datedIn(t, dir))

	f.ok("tenant create acme")
	f.ok("queue create orders")
	f.ok("queue create acme/wide --partitions 3")
	f.ok("send orders", strings.Repeat("x", 50_000))
	f.ok("snapshot save --all", filepath.Join(dir, "by-hand"))
	var made []string
	for day := range 30 {
		f.ok("send acme/wide", fmt.Sprint("day ", day), "--partition", fmt.Sprint(day%3))
		if day == 27 {
			require.NoError(t, f.hosts.Nodes[1].Close())
		}
		made = append(made, f.runBackup(dir, "--keep", "3", "--token-file", token))
		require.ElementsMatch(t, made[max(0, len(made)-3):], datedIn(t, dir))
	}
	for _, kept := range append(made[27:], filepath.Join(dir, "by-hand"), filepath.Join(dir, "latest")) {
		f.ok("snapshot verify", kept)
	}
	require.Regexp(t, `^2 4 5\d{4} 0$`, f.rows("queues partitions reused pruned", "snapshot run", dir)[0])

	fresh := openTokenFleet(t)
	_, notes, _ = fresh.run("snapshot restore", dir)
	require.Contains(t, notes, "name the newest backup as "+filepath.Join(dir, "latest"))
	fresh.ok("snapshot restore", filepath.Join(dir, "latest"))
	out, _ := fresh.ok("browse acme/wide --limit 100")
	require.Equal(t, 30, strings.Count(out, "day "))
}

func TestBackupRole(t *testing.T) { fleettest.Run(t, testBackupRole) }

func testBackupRole(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant create acme")
	f.ok("queue create q")
	_, refusal, exit := f.run("token create acme --role backup")
	require.Equal(t, exitUsage, exit)
	require.Contains(t, refusal, "in the tenant default")
	token := f.token("default", "backup")
	require.Equal(t, []string{"backup"}, f.rows("roles", "token list"))
	_, notes := f.ok("snapshot save --all --token-file", token, f.path("saved"))
	require.NotContains(t, notes, "warning")
	for _, line := range []string{
		"snapshot restore --as copy " + f.path("saved"), "send q m", "receive q", "browse q", "queue purge q --all",
		"queue delete q", "queue create r", "token create default --role backup", "token revoke 1", "tenant put t",
		"host token",
	} {
		require.Contains(t, f.refused(line, "--token-file", token), "NOT_PERMITTED", line)
	}
}

func TestRunAfterDamageAndInterrupts(t *testing.T) { fleettest.Run(t, testRunAfterDamageAndInterrupts) }

func testRunAfterDamageAndInterrupts(t *testing.T) {
	f := openTokenFleet(t)
	dir := f.path("backups")
	f.token("default", "produce")
	f.ok("queue create q")
	f.ok("send q", strings.Repeat("x", 10_000))
	flip := func(path string) error {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		b[len(b)/2] ^= 1
		return os.WriteFile(path, b, 0o600)
	}
	cut := func(path string) error { return os.Truncate(path, 1) }
	for _, pattern := range []string{"manifest.json", "tokens.json", "*.index", "*.pack"} {
		for _, damage := range []func(string) error{flip, cut, os.Remove} {
			f.runBackup(dir, "--keep", "2")
			files, _ := filepath.Glob(filepath.Join(f.runBackup(dir, "--keep", "2"), pattern))
			require.NotEmpty(t, files, pattern)
			for _, file := range files {
				require.NoError(t, damage(file))
			}
			f.ok("snapshot verify", f.runBackup(dir, "--keep", "2"))
		}
	}

	// A backup without a manifest does not count as a kept one.
	good, bad := f.runBackup(dir, "--keep", "2"), f.runBackup(dir, "--keep", "2")
	require.NoError(t, cut(filepath.Join(bad, "manifest.json")))
	last := f.runBackup(dir, "--keep", "2")
	require.ElementsMatch(t, []string{good, bad, last}, datedIn(t, dir))

	// One run was killed just before its rename, and somebody keeps notes in an old backup.
	require.NoError(t, os.Rename(last, last+".tmp"))
	require.NoError(t, os.WriteFile(filepath.Join(good, "notes.txt"), nil, 0o600))
	_, notes := f.ok("snapshot run --keep 1", dir)
	require.Contains(t, notes, "it holds notes.txt")
	require.ElementsMatch(t, []string{good, latestIn(t, dir)}, datedIn(t, dir))
	require.FileExists(t, filepath.Join(good, "manifest.json"))

	// A failed run removes nothing.
	before := datedIn(t, dir)
	require.NoError(t, f.hosts.Nodes[1].Close())
	require.NoError(t, f.hosts.Nodes[2].Close())
	_, _, exit := f.run("snapshot run --keep 1 --timeout 30s", dir)
	require.NotEqual(t, exitOK, exit)
	require.Equal(t, before, datedIn(t, dir))
	f.ok("snapshot verify", filepath.Join(dir, "latest"))
}

func TestRunsAtOnce(t *testing.T) { fleettest.Run(t, testRunsAtOnce) }

func testRunsAtOnce(t *testing.T) {
	f := openTokenFleet(t)
	dir := f.path("backups")
	f.ok("queue create q")
	f.ok("send q m")
	exits, notes := make([]int, 4), make([]string, 4)
	var runs sync.WaitGroup
	for i := range exits {
		runs.Go(func() { _, notes[i], exits[i] = f.run("snapshot run --keep 1", dir) })
	}
	runs.Wait()
	require.Contains(t, exits, exitOK)
	for i, exit := range exits {
		require.True(t, exit == exitOK || exit == exitRefused && strings.Contains(notes[i], "another run"), notes[i])
	}
	require.Equal(t, []string{latestIn(t, dir)}, datedIn(t, dir))
	f.ok("snapshot verify", filepath.Join(dir, "latest"))
}

func TestRunSparesAnotherFleet(t *testing.T) { fleettest.Run(t, testRunSparesAnotherFleet) }

func testRunSparesAnotherFleet(t *testing.T) {
	lost, fresh := openTokenFleet(t), openTokenFleet(t)
	dir := lost.path("backups")
	lost.ok("queue create orders")
	old := []string{lost.runBackup(dir), lost.runBackup(dir)}

	fresh.ok("snapshot run --keep 1", dir)
	fresh.ok("queue create orders") // as a worker does at its start
	for range 3 {
		require.Contains(t, fresh.refused("snapshot run --keep 1", dir), "the last backup of another fleet")
	}
	require.Equal(t, old[1], latestIn(t, dir))
	require.Len(t, datedIn(t, dir), 3)

	require.NoError(t, os.Remove(filepath.Join(dir, "latest")))
	own := fresh.runBackup(dir, "--keep", "1")
	require.ElementsMatch(t, append(old, own), datedIn(t, dir))
}

func TestWrongFlagsOfRun(t *testing.T) {
	for flag, want := range map[string]string{
		"--keep=0": "keep 1 to", "--keep=10001": "keep 1 to", "--tenant=acme": "saves all tenants",
	} {
		requireUsage(t, want, "snapshot", "run", t.TempDir(), flag)
	}
}

// TestRestoreIntoANewFleet restores into a fleet that has its own audit log, and lacks most tokens.
func TestRestoreIntoANewFleet(t *testing.T) { fleettest.Run(t, testRestoreIntoANewFleet) }

func testRestoreIntoANewFleet(t *testing.T) {
	open := func() *tokenFleet {
		f := openTokenFleetAs(t, func(c *node.Config) { c.Trail = node.TrailConfig{Tenant: "ops", Queue: "trail"} })
		f.ok("tenant put ops")
		f.ok("queue create ops/trail --mode log")
		f.ok("token create default --role backup --name backup")
		return f
	}
	lost, fresh := open(), open()
	lost.ok("tenant create shop")
	lost.ok("queue create shop/trail")
	lost.ok("token create shop --allow produce:a,consume:mail-* --name web --expires",
		time.Now().AddDate(0, 3, 0).Format(time.RFC3339))
	lost.ok("token create shop --role produce,consume --sqs")
	lost.ok("token create shop --role produce,consume --sqs")
	secret := lost.token("default", "admin")
	lost.await("CreateToken", "trail")
	lost.runBackup(lost.path("backups"))
	latest := lost.path("backups/latest")
	listed, err := os.ReadFile(filepath.Join(latest, "tokens.json"))
	require.NoError(t, err)
	text, err := os.ReadFile(secret)
	require.NoError(t, err)
	require.NotContains(t, string(listed), strings.TrimSpace(string(text)))

	_, notes := fresh.ok("snapshot restore", latest)
	require.Regexp(t, `ops/trail is this fleet's audit log.* as ops/trail-[0-9a-f]{8}\n`, notes)
	require.Contains(t, notes, "lacks 4 tokens")
	for line := range strings.Lines(notes) {
		if command, ok := strings.CutPrefix(line, "  tierq "); ok {
			fresh.ok(strings.ReplaceAll(command, "'", ""))
		}
	}
	const columns = "tenant name roles grants sqs expires"
	require.ElementsMatch(t, lost.rows(columns, "token list"), fresh.rows(columns, "token list"))

	again := fresh.rows("tenant queue was_complete", "snapshot restore", latest)
	require.Len(t, again, 2)
	require.Equal(t, "shop trail true", again[1])
	beside := strings.Fields(again[0])
	require.Equal(t, "true", beside[2])
	fresh.await("CreateToken", "browse --limit 100 --json", "ops/"+beside[1])
	_, notes = fresh.ok("snapshot restore", latest)
	require.NotContains(t, notes, "token create")

	lost.ok("send shop/trail new")
	require.Contains(t, lost.refused("snapshot restore", latest), "queue shop/trail is left out", "it is no audit log")
}
