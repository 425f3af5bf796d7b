// Package smoke is the quick tier's one test of the built program, on the real clock and TCP.
package smoke

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/test/internal/program"
)

func TestDevKeepsAMessageOverARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("-short starts no process")
	}
	path, err := program.Path()
	require.NoError(t, err)
	dir, api, admin := t.TempDir(), freeport.For(t), freeport.For(t)
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), path, args...)
		cmd.Dir, cmd.Env = dir, []string{"TIERQ_ADDR=" + api}
		return cmd
	}
	tierq := func(args ...string) string {
		out, err := command(args...).CombinedOutput()
		require.NoError(t, err, "tierq %s: %s", args, out)
		return string(out)
	}

	stop := startDev(t, command("dev", "--api", api, "--admin", admin))
	tierq("queue", "create", "orders")
	tierq("send", "orders", "hello")
	stop()

	stop = startDev(t, command("dev", "--api", api, "--admin", admin))
	require.Contains(t, tierq("receive", "orders", "--ack", "--wait", "20s"), "hello")
	stop()
}

// startDev returns when the fleet serves. stop requires a clean exit after Ctrl-C.
func startDev(t *testing.T, dev *exec.Cmd) (stop func()) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	printed := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text)
	}
	dev.Stdout, dev.Stderr = log, log
	require.NoError(t, dev.Start())
	t.Cleanup(func() {
		_ = dev.Wait()
		t.Log(printed())
	})
	fleettest.Await(t, func() bool { return strings.Contains(printed(), "Ctrl-C stops it") }, "the fleet serves")
	return func() {
		require.NoError(t, dev.Process.Signal(os.Interrupt))
		require.NoError(t, dev.Wait())
	}
}
