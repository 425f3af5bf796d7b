package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// workerEnv turns the test program into tierq.
const workerEnv = "TIERQ_TEST_WORKER"

func init() {
	if os.Getenv(workerEnv) != "" {
		main()
	}
}

// workProcess is a `tierq work` of a second tenant, whose one job has started.
type workProcess struct {
	*exec.Cmd
	client *client.Client
	output *bufio.Reader // of the runner and the job
}

func startWork(t *testing.T, script string) workProcess {
	fleettest.Real(t, "signals")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	host := nodetest.New(t)
	require.NoError(t, host.Client.PutTenant(ctx, &tierqv1.Tenant{Name: "acme"}))
	c, err := client.New(client.Options{Addrs: host.Addrs, Tenant: "acme"})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(ctx) })
	require.NoError(t, c.EnsureQueue(ctx, "q", client.QueueSpec{}))
	require.NoError(t, c.EnsureGroup(ctx, "q", "g", client.GroupSpec{Lease: time.Hour}))
	_, err = c.Publish(ctx, "q", client.Message{Body: []byte("started\n")})
	require.NoError(t, err)

	cmd := exec.CommandContext(ctx, os.Args[0], "work", "acme/q", "g", "--addr", host.Addr, "--drain", "1h",
		"--", "sh", "-c", "cat; "+script)
	cmd.Env, cmd.Dir = append(os.Environ(), workerEnv+"=1"), t.TempDir()
	cmd.Path, err = os.Executable()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr, cmd.SysProcAttr = cmd.Stdout, &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	p := workProcess{cmd, c, bufio.NewReader(out)}
	p.awaitLine(t, "started")
	return p
}

func (p workProcess) awaitLine(t *testing.T, part string) {
	for line := ""; !strings.Contains(line, part); {
		var err error
		line, err = p.output.ReadString('\n')
		require.NoError(t, err, "no line has %q", part)
	}
}

// end checks for a clean exit, and returns the jobs that are left.
func (p workProcess) end(t *testing.T) []*client.Delivery {
	require.NoError(t, p.Wait())
	consumers, err := p.client.ListConsumers(t.Context(), "q", "g", false)
	require.NoError(t, err)
	require.Zero(t, consumers.InFlight)
	left, err := p.client.Receive(t.Context(), "q", "g", client.ReceiveOptions{Wait: client.NoWait})
	require.NoError(t, err)
	return left
}

func TestWorkFinishesItsJobAfterASignal(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(s.String(), func(t *testing.T) {
			if s == syscall.SIGHUP && signal.Ignored(s) {
				t.Skip("the test runs under nohup")
			}
			p := startWork(t, "until [ -e finish ]; do sleep 0.05; done; echo finished")
			require.NoError(t, syscall.Kill(-p.Process.Pid, s)) // A terminal signals the whole process group.
			p.awaitLine(t, "stopping")
			require.NoError(t, os.WriteFile(p.Dir+"/finish", nil, 0o600))
			p.awaitLine(t, "finished")
			require.Empty(t, p.end(t))
		})
	}
}

func TestWorkReleasesItsJobAfterASecondSignal(t *testing.T) {
	p := startWork(t, "while kill $PPID; do sleep 0.3; done")
	left := p.end(t)
	require.Len(t, left, 1)
	require.EqualValues(t, 1, left[0].Attempt)
}

func TestAKilledRunnerTakesItsCommandAlong(t *testing.T) {
	p := startWork(t, "for i in $(seq 600); do sleep 0.1; done; echo survived")
	require.NoError(t, p.Process.Kill())
	rest, err := io.ReadAll(p.output)
	require.NoError(t, err)
	require.NotContains(t, string(rest), "survived")
}
