//go:build linux && deploy

package deploy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

const repository = "../.."

// scratchEnv is set inside the private namespaces, and names a directory for files that tests share.
const scratchEnv = "TIERQ_DEPLOY_SCRATCH"

func TestMain(m *testing.M) {
	if os.Getenv(scratchEnv) == "" {
		os.Exit(runIsolated())
	}
	syscall.Umask(0o022)
	err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	if err == nil {
		err = errors.Join(syscall.Mount("proc", "/proc", "proc", 0, ""), syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "make the private mounts:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runIsolated runs this program again in new namespaces. The kernel ends their processes, links and mounts with it.
func runIsolated() int {
	scratch, err := os.MkdirTemp("", "tierq-deploy-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(scratch)
	runtime.LockOSThread() // Pdeathsig follows the thread
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), scratchEnv+"="+scratch), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL,
	}
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(os.Stderr, "these tests need root, to make namespaces:", err)
		return 1
	}
	if cmd.Wait() != nil {
		return 1
	}
	return 0
}

// run runs a program of this machine, and returns its standard output.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	return output(t, exec.Command(name, args...))
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s\n%s%s", cmd, out, &stderr)
	return string(out)
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(raw)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
}

// mount mounts source at target, which it makes, until the test ends.
func mount(t *testing.T, source, target, kind string, flags uintptr, options string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(target, 0o755))
	require.NoError(t, syscall.Mount(source, target, kind, flags, options), "mount %s", target)
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(target, syscall.MNT_DETACH)) })
}

// copySource copies the files that a commit of the working tree would have.
func copySource(t *testing.T, to string) {
	t.Helper()
	names := run(t, "git", "-C", repository, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		if raw, err := os.ReadFile(filepath.Join(repository, name)); !errors.Is(err, os.ErrNotExist) {
			require.NoError(t, err)
			writeFile(t, filepath.Join(to, name), string(raw))
		}
	}
}

// patience bounds each wait, so that a broken test ends.
const patience = 2 * time.Minute

// await waits until check returns nil.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	rig.Eventually(t, patience, what, rig.Sparingly(check))
}

// unless returns an error unless ok, and err before that.
func unless(ok bool, err error, format string, args ...any) error {
	if ok {
		return err
	}
	return cmp.Or(err, fmt.Errorf(format, args...))
}
