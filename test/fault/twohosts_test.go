//go:build linux && integration

package fault

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultTwoOfOneHost starts a second process as a host that runs: on the same data directory, and on a copy of it. Both are refused, and the first
// one goes on.
func TestFaultTwoOfOneHost(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	twice := f.Hosts[1]
	// second starts the host with ports of its own, and returns what it says when it has ended.
	second := func(dir string) string {
		t.Helper()
		text := f.YAML(twice)
		for _, address := range []string{twice.Raft, twice.Peer, twice.API, twice.Admin} {
			text = strings.ReplaceAll(text, address, freeport.For(t))
		}
		text = strings.Replace(text, "data: "+twice.Dir+"\n", "data: "+dir+"\n", 1)
		config := filepath.Join(t.TempDir(), "second.yaml")
		require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
		ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
		defer cancel()
		var out bytes.Buffer
		cmd := exec.CommandContext(ctx, rig.Program(t), "serve", "--config", config)
		cmd.Stdout, cmd.Stderr = &out, &out
		require.Error(t, cmd.Run(), "it is refused")
		require.NoError(t, ctx.Err(), "it ends by itself; it says:\n%s", out.String())
		return out.String()
	}
	require.Contains(t, second(twice.Dir), "is in use by")

	twice.Stop()
	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(copied, os.DirFS(twice.Dir)))
	twice.Restart()
	require.Contains(t, second(copied), "host 2 run")
	twice.AwaitReady()
}
