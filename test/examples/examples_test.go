//go:build linux && examples

package examples

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	examplesDir = "../../docs/examples"
	// exampleWithin bounds a step of the examples. A killed host costs its messages one lease of 10 s.
	exampleWithin = 2 * time.Minute
)

// balanced is a fleet behind HAProxy.
type balanced struct {
	*rig.Fleet
	addr  string
	admin *client.Client
}

func TestExamples(t *testing.T) {
	languages := install(t)
	t.Run("generated clients", testGeneratedClients)
	t.Run("a slow job keeps its lease, and a bad job fails", func(t *testing.T) { testSlowAndBadJobs(t, languages) })
	t.Run("each host is killed in turn", func(t *testing.T) { testKillsBehindBalancer(t, languages) })
}

func testGeneratedClients(t *testing.T) {
	t.Parallel()
	b := newBalanced(t)
	here, err := os.Getwd()
	require.NoError(t, err)
	run := func(queue, script string) string {
		b.CreateQueue(b.admin, queue, nil)
		b.CreateGroup(b.admin, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g"})
		b.AwaitTwoCopies(queue)
		return shell(t, t.TempDir(), script, "HERE="+here, "TIERQ_ADDR="+b.addr)
	}
	require.Contains(t, shell(t, ".", "grpcurl -plaintext "+b.addr+" list"), "tierq.v1.GroupService")
	require.Equal(t, "hi 30000 0 permanent\n", run("grpc", `cp "$HERE/testdata/generated.py" .
		python -m grpc_tools.protoc -I "$HERE/../../queue/api" --python_out=. --grpc_python_out=. tierq/v1/tierq.proto
		python generated.py`))
	require.Equal(t, `[{"name":"kind","value":"a"}] {"to":"ada"}`+"\n", run("openapi", `cp "$HERE"/testdata/openapi/* .
		npm ci --ignore-scripts --no-audit --no-fund >&2
		npx openapi-typescript "$HERE/../../docs/reference/openapi.yaml" -o api.d.ts >&2
		npx tsc --strict --skipLibCheck --module nodenext --target es2022 client.ts
		node client.js`))
	b.awaitGroup("openapi", "g", "the message is acked", func(g *tierqv1.Group) bool { return g.Acked == 1 })
}

func newBalanced(t *testing.T) *balanced {
	b := &balanced{Fleet: rig.NewFleet(t, 2, 1), addr: freeport.For(t)}
	b.admin = b.Client(client.Options{})
	b.haproxy()
	_, err := b.Client(client.Options{Addrs: []string{b.addr}, Forward: true}).ListQueues(t.Context(), "")
	require.NoError(t, err)
	return b
}

func (b *balanced) haproxy() {
	cmd := exec.Command("haproxy", "-db", "-f", filepath.Join(examplesDir, "haproxy.cfg"))
	cmd.Env = append(os.Environ(),
		"TIERQ_BALANCER="+b.addr, "TIERQ_HOST_1="+b.Hosts[0].API, "TIERQ_HOST_2="+b.Hosts[1].API)
	b.launch("haproxy", cmd)
}

// launch starts a program that ends with the test. A failed test shows what the program has complained of.
func (b *balanced) launch(name string, cmd *exec.Cmd) {
	log, err := os.CreateTemp(b.Dir, name+"-*.log")
	require.NoError(b.T, err)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	require.NoError(b.T, cmd.Start())
	b.T.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		}
		if _ = log.Close(); b.T.Failed() {
			b.T.Logf("%s:\n%s", name, rig.Tail(log.Name(), 20))
		}
	})
}

// example returns a program that knows only the balancer's address.
func (b *balanced) example(l language, program string, args ...string) *exec.Cmd {
	cmd := l.command(program, args...)
	cmd.Env = append(os.Environ(), "TIERQ_ADDR="+b.addr)
	return cmd
}

// worked is the set of ids that a worker has printed.
type worked struct {
	mu  sync.Mutex
	ids map[string]bool
}

func (w *worked) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.ids)
}

// startWorker starts a worker on a new group that is named for its language.
func (b *balanced) startWorker(l language, queue string, config *tierqv1.GroupConfig) *worked {
	b.CreateGroup(b.admin, &tierqv1.CreateGroupRequest{Queue: queue, Name: l.name, Config: config})
	cmd, w := b.example(l, "worker", queue, l.name), &worked{ids: map[string]bool{}}
	out, err := cmd.StdoutPipe()
	require.NoError(b.T, err)
	b.launch(l.name+"-worker", cmd)
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.mu.Lock()
			w.ids[lines.Text()] = true
			w.mu.Unlock()
		}
	}()
	return w
}

func (b *balanced) awaitGroup(queue, group, what string, holds func(*tierqv1.Group) bool) {
	b.T.Helper()
	rig.Eventually(b.T, exampleWithin, group+": "+what, func() error {
		g, err := b.Group(queue, group)
		if err == nil && !holds(g) {
			err = fmt.Errorf("%d unfinished, %d acked, %d dead", g.Unfinished, g.Acked, g.Dead)
		}
		return err
	})
}

func testSlowAndBadJobs(t *testing.T, languages []language) {
	t.Parallel()
	b := newBalanced(t)
	for _, l := range languages {
		b.CreateQueue(b.admin, l.name, nil)
		b.startWorker(l, l.name, &tierqv1.GroupConfig{MaxAttempts: 1, LeaseMs: 10_000})
		_, err := b.admin.Publish(t.Context(), l.name, client.Message{Body: []byte("not JSON: ä")})
		require.NoError(t, err)
		b.awaitGroup(l.name, l.name, "the bad job is dead", func(g *tierqv1.Group) bool { return g.Dead == 1 })

		for range 2 {
			producer := b.example(l, "producer", l.name)
			producer.Stdin = strings.NewReader(`{"id": "slow", "seconds": 3600}` + "\n")
			out, err := producer.CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		q, err := b.Describe(l.name)
		require.NoError(t, err)
		require.EqualValues(t, 2, q.LastAddress, "the second run of the producer has stored nothing")

		var first uint64
		rig.Eventually(t, exampleWithin, "the lease is extended", func() error {
			e, err := b.admin.ExplainGroup(t.Context(),
				&tierqv1.ExplainGroupRequest{Queue: l.name, Group: l.name, Address: 2})
			if first == 0 {
				first = e.GetLeaseDeadlineUnixMs()
			}
			if err == nil && e.LeaseDeadlineUnixMs < first+1000 {
				err = fmt.Errorf("%s", e.Text)
			}
			return err
		})
	}
}

// Each language publishes half of the jobs, and works on all of them in a group of its own.
func testKillsBehindBalancer(t *testing.T, languages []language) {
	t.Parallel()
	const queue, jobs, step = "jobs", 10_000, 1000
	b := newBalanced(t)
	_, err := b.admin.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: queue, Partitions: 4})
	require.NoError(t, err)
	var workers []*worked
	var producers []*exec.Cmd
	var inputs []io.WriteCloser
	for _, l := range languages {
		workers = append(workers, b.startWorker(l, queue, &tierqv1.GroupConfig{LeaseMs: 10_000}))
		producer := b.example(l, "producer", queue)
		in, err := producer.StdinPipe()
		require.NoError(t, err)
		b.launch(l.name+"-producer", producer)
		producers, inputs = append(producers, producer), append(inputs, in)
	}
	fed := 0
	feed := func(n int) {
		for end := fed + n; fed < end; fed++ {
			_, err := fmt.Fprintf(inputs[fed%2], `{"id": %d}`+"\n", fed)
			require.NoError(t, err)
		}
	}
	awaitWorked := func(n int) {
		rig.Eventually(t, exampleWithin, fmt.Sprintf("both workers have done %d jobs", n), func() error {
			if py, ts := workers[0].count(), workers[1].count(); min(py, ts) < n {
				return fmt.Errorf("%d and %d", py, ts)
			}
			return nil
		})
	}
	for _, h := range b.Hosts {
		awaitAllCopies(b.Fleet, queue)
		feed(2 * step)
		awaitWorked(fed - 2*step + 1)
		h.Kill() // while producers and workers are busy
		feed(step)
		awaitWorked(fed) // without that host
		h.Start()
		h.AwaitReady()
	}
	feed(jobs - fed)
	for i, producer := range producers {
		require.NoError(t, inputs[i].Close())
		require.NoError(t, producer.Wait())
	}
	awaitWorked(jobs)
	for i, l := range languages {
		b.awaitGroup(queue, l.name, "each job is stored once, and acked",
			func(g *tierqv1.Group) bool { return g.Unfinished == 0 && g.Acked == jobs && g.Dead == 0 })
		require.Equal(t, jobs, workers[i].count())
	}
}

// awaitAllCopies waits until every partition can lose a host.
func awaitAllCopies(f *rig.Fleet, queue string) {
	f.T.Helper()
	awaitCopiesOf(f.T, queue, f.Describe)
}

func awaitCopiesOf(t *testing.T, queue string, describe func(string) (*tierqv1.Queue, error)) {
	t.Helper()
	rig.Eventually(t, rig.ReadyWithin, "each partition of "+queue+" has two data copies", func() error {
		q, err := describe(queue)
		for _, p := range q.GetPartitions() {
			if p.DataCopies < 2 || p.QuorumState != 0 {
				return fmt.Errorf("partition %d has %d, in quorum state %d", p.Number, p.DataCopies, p.QuorumState)
			}
		}
		return err
	})
}
