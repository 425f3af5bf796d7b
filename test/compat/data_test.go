package compat

import (
	"archive/zip"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/node"
)

// second is the first release with single servers, backups on a base, and definitions files.
const second release = "6165a98"

// third is the first release with cold partitions.
const third release = "e2d3365"

// fourth is the first release with `backup run`, and with packages for Python and TypeScript.
const fourth release = "21f3e6c"

// TestDataOfTheReleaseOpenWhole opens the directories of a fleet of the release that was killed. The older half of the
// data is in the stores, the newer half in the Raft logs alone.
func TestDataOfTheReleaseOpenWhole(t *testing.T) {
	eachRelease(t, "", func(t *testing.T, p program) {
		dir, written := unpack(t, p.release.path("data.zip"))
		auth := p.demandTokens(t)
		p.addr = open(t, p.release.cooling(t, fleetOf(dir, freeAddr(t), auth), time.Hour), written)
		p.answersAsRecorded(t, "data.answers.txt")
		if p.release.since(t, fourth) {
			p.continuesRuns(t)
		}
	})
}

// TestSingleServerOfTheReleaseOpensWhole does the same with a single server, whose catalog has rules of its own.
func TestSingleServerOfTheReleaseOpensWhole(t *testing.T) {
	eachRelease(t, second, func(t *testing.T, p program) {
		dir, written := unpack(t, p.release.path("single.zip"))
		p.addr = open(t, singleOf(dir, freeAddr(t)), written)
		p.answersAsRecorded(t, "single.answers.txt")
	})
}

// TestBackupOfTheReleaseRestoresWhole restores a backup of the same queues into a new fleet.
func TestBackupOfTheReleaseRestoresWhole(t *testing.T) {
	eachRelease(t, "", func(t *testing.T, p program) { p.restoresWhole(t, "backup.zip", ".") })
}

// TestBackupOnABaseRestoresWhole does the same with a backup of the same moment that was saved with --base.
func TestBackupOnABaseRestoresWhole(t *testing.T) {
	eachRelease(t, second, func(t *testing.T, p program) {
		if p.release.since(t, fourth) {
			t.Skip("TestBackupRunRestoresWhole restores this release's backup on a base")
		}
		p.restoresWhole(t, "based.zip", ".")
	})
}

// TestDefinitionsOfTheReleaseApply gives a new fleet a file that was written for the release, and the release's export.
func TestDefinitionsOfTheReleaseApply(t *testing.T) {
	eachRelease(t, second, func(t *testing.T, p program) {
		p.addr = open(t, fleetOf(t.TempDir(), freeAddr(t), nil), time.Now())
		p.answersAsRecorded(t, "definitions.answers.txt")
	})
}

// restoresWhole restores the backup at a path within an archive, and returns the notes of the restore.
func (p program) restoresWhole(t *testing.T, archive, path string) (notes string) {
	dir, written := unpack(t, p.release.path(archive))
	dir = filepath.Join(dir, path)
	p.addr = open(t, fleetOf(t.TempDir(), freeAddr(t), nil), written)
	p.run(t, "snapshot", "verify", dir)
	_, notes = p.runWithNotes(t, "snapshot", "restore", dir)
	p.restored = true
	p.answersAsRecorded(t, "backup.answers.txt")
	return notes
}

// answersAsRecorded repeats the commands of a record, and expects every field that the release has printed.
func (p program) answersAsRecorded(t *testing.T, name string) {
	for _, exchange := range strings.Split("\n"+strings.Join(lines(t, p.release.path(name)), "\n"), "\n$ ")[1:] {
		command, answer, _ := strings.Cut(exchange, "\n")
		want, got := decode(t, answer), p.ask(t, command)
		if p.restored && p.release.since(t, third) { // So many queues are restored side by side, in any order.
			mask([]any{want, got}, []string{"shard"})
		}
		dropNewFields(got, want)
		maskRetries(got, want)
		require.Equal(t, want, got, "tierq %s", command)
	}
	for _, row := range p.ask(t, "queue list") {
		p.run(t, "shard", "digest", "--wait", row.(map[string]any)["queue"].(string))
	}
}

// maskRetries accepts "duplicate" where the record has a new message: a send that the client had to repeat says so too.
// A dedup id that was wrongly kept still shows, since it answers with the address of the earlier message.
func maskRetries(got, want []any) {
	for i := range min(len(got), len(want)) {
		if row, _ := want[i].(map[string]any); row["duplicate"] == false && row["address"] != nil {
			mask([]any{got[i], row}, []string{"duplicate"})
		}
	}
}

// packedLatest is the file that holds the target of a backup's link "latest", because archive/zip packs no links.
const packedLatest = "latest.link"

// unpack returns a copy of an archive's files, and when they were written.
func unpack(t *testing.T, name string) (dir string, written time.Time) {
	archive, err := zip.OpenReader(name)
	require.NoError(t, err)
	defer archive.Close()
	dir = t.TempDir()
	require.NoError(t, os.CopyFS(dir, archive))
	if target, err := os.ReadFile(filepath.Join(dir, packedLatest)); err == nil {
		require.NoError(t, os.Remove(filepath.Join(dir, packedLatest)))
		require.NoError(t, os.Symlink(string(target), filepath.Join(dir, "latest")))
	}
	written, err = time.Parse(time.RFC3339, archive.Comment)
	require.NoError(t, err)
	return dir, written
}

// clockLead is how much later than a record was written the clock of its hosts starts.
const clockLead = 10 * time.Minute

// open starts hosts and returns an API address. Their clock starts clockLead after written, so the delays and dedup
// ids of a record never grow old.
func open(t *testing.T, configs []node.Config, written time.Time) string {
	began := time.Now()
	fleet := &node.Dev{}
	t.Cleanup(func() { require.NoError(t, fleet.Close()) })
	for _, c := range configs {
		c.SetWallClock(func() time.Time { return written.Add(clockLead + time.Since(began)) })
		n, err := node.Open(c, node.Listeners{}, zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel)))
		require.NoError(t, err)
		fleet.Nodes = append(fleet.Nodes, n)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range fleet.Nodes {
		require.NoError(t, n.AwaitReady(ctx))
	}
	return configs[0].Hosts[0].API
}

func freeAddr(t *testing.T) func() string { return func() string { return freeport.For(t) } }

// fleetOf configures the recorded fleet in dir, at new addresses.
func fleetOf(dir string, free func() string, auth *node.AuthConfig) (configs []node.Config) {
	hosts := []node.HostConfig{
		{ID: 1, Role: node.RoleFull, Domain: "a", Raft: free(), Peer: free(), API: free()},
		{ID: 2, Role: node.RoleFull, Domain: "b", Raft: free(), Peer: free(), API: free()},
		{ID: 3, Role: node.RoleWitness, Domain: "c", Raft: free(), Peer: free()},
	}
	for _, h := range hosts {
		data := filepath.Join(dir, fmt.Sprint("host-", h.ID))
		configs = append(configs, node.Config{Host: h.ID, Hosts: hosts, Data: data, Admin: "off", Auth: auth})
	}
	return configs
}

// cooling lets the partitions of a fleet go cold after an idle time, if the release has cold partitions.
func (r release) cooling(t *testing.T, configs []node.Config, after time.Duration) []node.Config {
	if r.since(t, third) {
		for i := range configs {
			configs[i].Cold = node.ColdConfig{Above: 1, After: after}
		}
	}
	return configs
}

// singleOf configures the fleet's first host as a single server.
func singleOf(dir string, free func() string) []node.Config {
	c := fleetOf(dir, free, nil)[0]
	c.Single, c.Hosts = true, c.Hosts[:1]
	return []node.Config{c}
}
