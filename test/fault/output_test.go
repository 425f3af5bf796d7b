//go:build linux && integration

package fault

import (
	"bufio"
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

// fullPipe returns a pipe whose next write blocks.
func fullPipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	return r, fillOutput(t, r, w)
}

// fullSocket is fullPipe for a socket, which systemd gives its services.
func fullSocket(t *testing.T) (r, w *os.File) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	r, w = os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer")
	return r, fillOutput(t, r, w)
}

func fillOutput(t *testing.T, r, w *os.File) *os.File {
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	fd := int(w.Fd())
	require.NoError(t, syscall.SetNonblock(fd, true))
	var err error
	for err == nil || err == syscall.EINTR {
		_, err = syscall.Write(fd, []byte("\n"))
	}
	require.ErrorIs(t, err, syscall.EAGAIN)
	require.NoError(t, syscall.SetNonblock(fd, false))
	return w
}

// startWithOutput starts tierq with output as its stdout and stderr.
func startWithOutput(t *testing.T, output *os.File, args ...string) *rig.Process {
	cmd := exec.Command(rig.Program(t), args...)
	cmd.Stdout, cmd.Stderr = output, output
	p, err := rig.Start(cmd)
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	return p
}

// serveWithOutput starts `tierq serve` or `tierq dev`, and returns when the first host is ready.
func serveWithOutput(t *testing.T, output *os.File, verb string) (*rig.Host, *rig.Process) {
	h := rig.LayFleet(t, 1, 0).Hosts[0]
	args := []string{verb, "--api", h.API, "--admin", h.Admin}
	if verb == "dev" {
		args = append(args, "--dir", h.Dir, "--log", "debug")
	} else {
		args = append(args, "--single", "--data", h.Dir)
	}
	p := startWithOutput(t, output, args...)
	rig.Eventually(t, rig.ReadyWithin, "the host is ready", h.Ready)
	return h, p
}

func requireService(t *testing.T, h *rig.Host) {
	h.Fleet.Command(h, "queue", "create", "q")
	h.Fleet.Command(h, "send", "q", "hello")
	require.Contains(t, h.Fleet.Command(h, "receive", "q", "--ack", "--wait", "20s"), "hello")
	rig.Eventually(t, rig.ReadyWithin, "the host is healthy", func() error { return healthOf(h) })
}

func requireExit(t *testing.T, p *rig.Process, want int) {
	state, err := p.WaitWithin(rig.StopWithin)
	require.NoError(t, err)
	require.Equal(t, want, state.ExitCode(), state.String())
}

func TestFaultOutputIsFull(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	for _, verb := range []string{"serve", "dev"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			_, w := fullPipe(t)
			h, p := serveWithOutput(t, w, verb)
			requireService(t, h)
			require.Positive(t, h.Series(`tierq_log_waiting_lines{kind="trail"}`))
			require.Zero(t, h.Series("tierq_log_dropped_lines_total"))
			require.NoError(t, p.Signal(syscall.SIGTERM))
			requireExit(t, p, 0)
		})
	}
}

func TestFaultOutputResumes(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	r, w := fullPipe(t)
	h, _ := serveWithOutput(t, w, "serve")
	requireService(t, h)
	require.NoError(t, r.SetReadDeadline(time.Now().Add(rig.ReadyWithin)))
	for lines := bufio.NewScanner(r); !strings.Contains(lines.Text(), "CreateQueue ended"); {
		require.True(t, lines.Scan(), "the record of the create is missing: %v", lines.Err())
	}
}

func TestFaultOutputHasNoReader(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	for _, verb := range []string{"serve", "dev"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			r, w := fullPipe(t)
			require.NoError(t, r.Close())
			h, p := serveWithOutput(t, w, verb)
			requireService(t, h)
			rig.Eventually(t, rig.ReadyWithin, "lost records are counted", func() error {
				if h.Series(`tierq_log_dropped_lines_total{kind="trail"}`) == 0 {
					return rig.ErrNotYet
				}
				return nil
			})
			require.NoError(t, p.Signal(syscall.SIGTERM))
			requireExit(t, p, 0)
		})
	}
}

func TestFaultOutputIsFullAtAFailedStart(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	_, w := fullPipe(t)
	requireExit(t, startWithOutput(t, w, "serve", "--config", filepath.Join(t.TempDir(), "none")), rig.ExitUsage)
}

// The runtime prints its report of SIGABRT as it prints that of a panic.
func TestFaultOutputIsFullAtACrash(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	outputs := map[string]func(*testing.T) (r, w *os.File){"pipe": fullPipe, "socket": fullSocket}
	for name, full := range outputs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, w := full(t)
			h, p := serveWithOutput(t, w, "serve")
			require.NoError(t, p.Signal(syscall.SIGABRT))
			requireExit(t, p, 2)
			report, err := os.ReadFile(filepath.Join(h.Dir, "crash.log"))
			require.NoError(t, err)
			require.Contains(t, string(report), "goroutine ")
		})
	}
}
