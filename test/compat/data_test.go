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

// TestDataOfTheReleaseOpenWhole opens the directories of a fleet of the release that was killed. The older half of the
// data is in the stores, the newer half in the Raft logs alone.
func TestDataOfTheReleaseOpenWhole(t *testing.T) {
	p := present(t)
	dir, written := unpack(t, "data.zip")
	p.addr = openFleet(t, dir, written)
	p.answersAsRecorded(t, "data.answers.txt")
}

// TestBackupOfTheReleaseRestoresWhole restores a backup of the same queues into a new fleet.
func TestBackupOfTheReleaseRestoresWhole(t *testing.T) {
	p := present(t)
	dir, written := unpack(t, "backup.zip")
	p.addr = openFleet(t, t.TempDir(), written)
	p.run(t, "snapshot", "verify", dir)
	p.run(t, "snapshot", "restore", dir)
	p.answersAsRecorded(t, "backup.answers.txt")
}

// answersAsRecorded repeats the commands of a record, and expects every field that the release has printed.
func (p program) answersAsRecorded(t *testing.T, name string) {
	for _, exchange := range strings.Split("\n"+strings.Join(lines(t, name), "\n"), "\n$ ")[1:] {
		command, answer, _ := strings.Cut(exchange, "\n")
		want := decode(t, answer)
		require.Equal(t, want, withoutNewFields(p.ask(t, command), want), "tierq %s", command)
	}
	for _, row := range p.ask(t, "queue list") {
		p.run(t, "shard", "digest", "--wait", row.(map[string]any)["queue"].(string))
	}
}

// unpack returns a copy of an archive's files, and when they were written.
func unpack(t *testing.T, name string) (dir string, written time.Time) {
	archive, err := zip.OpenReader(filepath.Join("testdata", name))
	require.NoError(t, err)
	defer archive.Close()
	dir = t.TempDir()
	require.NoError(t, os.CopyFS(dir, archive))
	written, err = time.Parse(time.RFC3339, archive.Comment)
	require.NoError(t, err)
	return dir, written
}

// openFleet opens the hosts in dir and returns an API address. Their clock starts ten minutes after written, so
// the delays and dedup ids of a record never grow old.
func openFleet(t *testing.T, dir string, written time.Time) string {
	began := time.Now()
	hosts := fleetOf(func() string { return freeport.For(t) })
	fleet := &node.Dev{}
	t.Cleanup(func() { require.NoError(t, fleet.Close()) })
	for _, h := range hosts {
		c := node.Config{Host: h.ID, Hosts: hosts, Data: filepath.Join(dir, fmt.Sprint("host-", h.ID)), Admin: "off"}
		c.SetWallClock(func() time.Time { return written.Add(10*time.Minute + time.Since(began)) })
		n, err := node.Open(c, node.Listeners{}, zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel)))
		require.NoError(t, err)
		fleet.Nodes = append(fleet.Nodes, n)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range fleet.Nodes {
		require.NoError(t, n.AwaitReady(ctx))
	}
	return hosts[0].API
}

// fleetOf lists the recorded fleet's hosts at new addresses.
func fleetOf(free func() string) []node.HostConfig {
	return []node.HostConfig{
		{ID: 1, Role: node.RoleFull, Domain: "a", Raft: free(), Peer: free(), API: free()},
		{ID: 2, Role: node.RoleFull, Domain: "b", Raft: free(), Peer: free(), API: free()},
		{ID: 3, Role: node.RoleWitness, Domain: "c", Raft: free(), Peer: free()},
	}
}
