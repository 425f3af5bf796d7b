//go:build linux && deploy

package deploy

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

// container is a root directory, a user and a network namespace, in which programs run.
type container struct {
	t        *testing.T
	ns       namespace
	hostname string
	root     string
	uid, gid uint32
	dir      string
	env      []string // has PATH
}

// lookPath finds a program in the container's PATH.
func (c *container) lookPath(name string) string {
	for _, e := range c.env {
		if dirs, ok := strings.CutPrefix(e, "PATH="); ok && !filepath.IsAbs(name) {
			for _, dir := range filepath.SplitList(dirs) {
				if _, err := os.Lstat(filepath.Join(c.root, dir, name)); err == nil {
					return filepath.Join(dir, name)
				}
			}
		}
	}
	return name
}

func (c *container) launch(cmd *exec.Cmd) error {
	cmd.Path, cmd.Dir, cmd.Env = c.lookPath(cmd.Args[0]), c.dir, c.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: c.root, Credential: &syscall.Credential{Uid: c.uid, Gid: c.gid}}
	return c.ns.within(func() error {
		if err := syscall.Unshare(syscall.CLONE_NEWUTS); err != nil {
			return err
		}
		if err := syscall.Sethostname([]byte(c.hostname)); err != nil {
			return err
		}
		return cmd.Start()
	})
}

// try runs a program to its end, and returns its standard output. The error has its standard error.
func (c *container) try(stdin string, argv ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := &exec.Cmd{Args: argv, Stdin: strings.NewReader(stdin), Stdout: &stdout, Stderr: &stderr}
	err := c.launch(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", strings.Join(argv, " "), err, &stdout, &stderr)
	}
	return stdout.String(), err
}

func (c *container) run(argv ...string) string {
	c.t.Helper()
	out, err := c.try("", argv...)
	require.NoError(c.t, err)
	return out
}

// awaitSuccess repeats a command until it exits with 0.
func (c *container) awaitSuccess(argv ...string) {
	c.t.Helper()
	await(c.t, "success in "+c.hostname, func() error { _, err := c.try("", argv...); return err })
}

// process is a program that runs until it is stopped, or the test ends.
type process struct {
	*rig.Process
	t   *testing.T
	log bytes.Buffer // read it once the process has ended
}

func (c *container) start(argv ...string) *process {
	c.t.Helper()
	p := &process{t: c.t}
	cmd := &exec.Cmd{Args: argv, Stdout: &p.log, Stderr: &p.log}
	require.NoError(c.t, c.launch(cmd))
	p.Process = rig.Adopt(cmd)
	c.t.Cleanup(func() {
		if p.stop(syscall.SIGKILL); c.t.Failed() {
			log := p.log.String()
			c.t.Logf("%s ran %q:\n%s", c.hostname, argv, log[max(0, len(log)-8<<10):])
		}
	})
	return p
}

// stop sends a signal, and returns the exit code.
func (p *process) stop(s syscall.Signal) int {
	_ = p.Signal(s)
	return p.wait()
}

// wait returns the exit code, which is -1 after a signal.
func (p *process) wait() int {
	p.t.Helper()
	state, err := p.WaitWithin(patience)
	require.NoError(p.t, err)
	return state.ExitCode()
}
