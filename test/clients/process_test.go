//go:build linux && clients

package clients

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

const (
	// partWithin bounds each program, and stepWithin each wait for a state. Both leave room for a busy machine.
	partWithin = 4 * time.Minute
	stepWithin = time.Minute
)

// installed returns the path of something that `make clients-install` has made.
func installed(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(os.Getenv("TIERQ_CLIENTS_DIR"), name)
	_, err := os.Stat(path)
	require.NoError(t, err, "run these tests with `make clients`")
	return path
}

// place is the working directory and the whole environment of programs.
type place struct {
	dir string
	env []string
}

func newPlace(t *testing.T, env ...string) place {
	dir := t.TempDir()
	return place{dir, append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir}, env...)}
}

// sdkPlace returns a place whose programs know only this endpoint and this file of credentials.
func sdkPlace(t *testing.T, addr, credentials string) place {
	require.True(t, strings.HasPrefix(addr, "127.0.0.1:"), "%s is no loopback address", addr)
	p := newPlace(t,
		"AWS_ENDPOINT_URL=http://"+addr, "AWS_ENDPOINT_URL_SQS=http://"+addr, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1", "AWS_SHARED_CREDENTIALS_FILE="+credentials,
		"AWS_CONFIG_FILE="+os.DevNull, "BOTO_CONFIG="+os.DevNull, "PYTHONUTF8=1")
	require.NoError(t, os.CopyFS(p.dir, os.DirFS("js")))
	require.NoError(t, os.CopyFS(p.dir, os.DirFS("python")))
	require.NoError(t, os.Symlink(installed(t, "js/node_modules"), filepath.Join(p.dir, "node_modules")))
	return p
}

// madeUpPlace is sdkPlace for a fleet without tokens.
func madeUpPlace(t *testing.T, addr string) place {
	p := sdkPlace(t, addr, os.DevNull)
	p.env = append(p.env, "AWS_ACCESS_KEY_ID=made-up", "AWS_SECRET_ACCESS_KEY=made-up")
	return p
}

// command returns a program that is killed, with its children, when its time is over or the test ends.
func (p place) command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), partWithin)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = p.dir, p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// run runs a program to its end, and returns its standard output.
func (p place) run(t *testing.T, args ...string) string {
	t.Helper()
	var complaints strings.Builder
	cmd := p.command(t, args...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	require.NoError(t, err, "%v\n%s\n%s", args, out, tail(complaints.String()))
	return string(out)
}

// launch starts a program that runs until the test ends. A failed test shows the end of its complaints.
func launch(t *testing.T, name string, cmd *exec.Cmd) {
	t.Helper()
	var complaints strings.Builder
	cmd.Stderr = &complaints
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s (%v):\n%s", name, cmd.ProcessState, tail(complaints.String()))
		}
	})
}

func tail(text string) string {
	lines := strings.Split(text, "\n")
	return strings.Join(lines[max(0, len(lines)-40):], "\n")
}

// eventually waits until holds returns true. Unlike require.Eventually, it calls holds on the test's goroutine.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	rig.Eventually(t, stepWithin, what, func() error {
		if !holds() {
			return rig.ErrNotYet
		}
		return nil
	})
}
