//go:build linux && integration

package fault

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var silentFlag = flag.Int("silent", 0, "queues in TestFaultLooks, which does not run without")

const (
	// namedWithin is how long the doctor may take to name a frozen host.
	namedWithin = 10 * time.Second
	// lookWithin is how long any look may take while a host is in trouble. Some make calls for each queue.
	lookWithin = 20 * time.Second
)

// newLookedAtFleet has two full hosts, a witness, and queues q0, q1, … with a group g. The group of q0 has its home on
// host 2, and q1 has four partitions.
func newLookedAtFleet(t *testing.T, queues int) *rig.Fleet {
	rig.NeedsProcesses(t)
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 5*rig.ReadyWithin)
	defer cancel()
	var creating errgroup.Group
	creating.SetLimit(8)
	for i := range queues {
		creating.Go(func() error {
			q := &tierqv1.CreateQueueRequest{Name: fmt.Sprint("q", i)}
			g := &tierqv1.CreateGroupRequest{Queue: q.Name, Name: "g"}
			switch i {
			case 0:
				g.HomeHost = 2
			case 1:
				q.Partitions = 4
			}
			if _, err := c.CreateQueue(ctx, q); err != nil {
				return err
			}
			if _, err := c.CreateGroup(ctx, g); err != nil {
				return err
			}
			_, err := c.Publish(ctx, q.Name, client.Message{Body: []byte("x")})
			return err
		})
	}
	require.NoError(t, creating.Wait())
	first := f.Client(client.Options{Addrs: []string{f.Host(1).API}})
	const what = "host 1 no longer takes all hosts for alive, as it does at its start"
	rig.Eventually(t, rig.ReadyWithin, what, func() error {
		st, err := first.FleetStatus(ctx)
		if err == nil && st.UptimeMs < 3000 {
			return rig.ErrNotYet
		}
		return err
	})
	return f
}

// takeLook runs a command with the address of host 2 first.
func takeLook(f *rig.Fleet, line string) rig.Outcome {
	f.T.Helper()
	return lookAt(f, f.Host(2).API+","+f.Host(1).API, line)
}

func lookAt(f *rig.Fleet, addrs, line string) rig.Outcome {
	f.T.Helper()
	began := time.Now()
	r := rig.CLI(f.T, 2*time.Minute, nil, append(strings.Fields(line), "--addr", addrs)...)
	took := time.Since(began)
	f.T.Logf("%6.2f s, exit %d: tierq %s: %.300s", took.Seconds(), r.Exit, line, r.Stderr)
	assert.Less(f.T, took, lookWithin, line)
	return r
}

// awaitLook repeats a command at host 1 until it prints a pattern, or no longer does.
func awaitLook(f *rig.Fleet, line, pattern string, printed bool) {
	f.T.Helper()
	awaitLookAt(f, f.Host(1), line, pattern, printed)
}

// awaitCut waits until the status of both full hosts names a cut port. Each host times the silence on a link itself, so
// one host may name the cut before the other does.
func awaitCut(f *rig.Fleet, pattern string) {
	f.T.Helper()
	awaitLookAt(f, f.Host(1), "status", pattern, true)
	awaitLookAt(f, f.Host(2), "status", pattern, true)
}

func awaitLookAt(f *rig.Fleet, h *rig.Host, line, pattern string, printed bool) {
	f.T.Helper()
	rig.Eventually(f.T, rig.ReadyWithin, fmt.Sprintf("tierq %s prints %q: %v", line, pattern, printed), func() error {
		r := rig.CLI(f.T, 2*time.Minute, nil, append(strings.Fields(line), "--addr", h.API)...)
		if out := r.Stdout + r.Stderr; regexp.MustCompile(pattern).MatchString(out) != printed {
			return fmt.Errorf("it prints %.2000s", out)
		}
		return nil
	})
}

// listenElsewhere restarts a host with one port at an address that the others do not know, or with none.
func listenElsewhere(f *rig.Fleet, h *rig.Host, port string) {
	config := f.YAML(h)
	if port != "" {
		config += fmt.Sprintf("listen: {%s: %s}\n", port, freeport.For(f.T))
	}
	h.Kill()
	require.NoError(f.T, os.WriteFile(h.Config, []byte(config), 0o600))
	h.Start()
}

func TestFaultDoctorNamesAFrozenHost(t *testing.T) {
	t.Parallel()
	f := newLookedAtFleet(t, 8)
	f.Host(2).Pause()
	r := rig.CLI(t, 2*time.Minute, nil, "doctor", "--addr", f.Host(2).API+","+f.Host(1).API)
	require.Regexp(t, `hosts +warn +host 2 +full host silent`, r.Stdout, r.Stderr)
	require.Regexp(t, `next-loss +warn +q7/0`, r.Stdout, "the queues are examined too")
}

var looks = []string{
	"status", "events", "host list", "host list --moves", "queue list", "queue usage", "tenant list", "token list",
	"export", "queue describe q0", "queue describe q1", "leader get q0", "leader get q1", "group list q0",
	"group lag q1", "group consumers q0 g", "group consumers q1 g", "group explain q0 g", "group explain q1 g",
	"dead list q1 --group g", "delayed list q1", "browse q0", "shard digest q0", "shard digest q1", "shard diff q0",
	"rebalance --dry-run", "replicate --dry-run",
}

// TestFaultLooks runs the commands that show something while a host is frozen, or cannot be reached at one port.
func TestFaultLooks(t *testing.T) {
	if *silentFlag == 0 {
		t.Skip("needs -silent")
	}
	f := newLookedAtFleet(t, max(2, *silentFlag))
	two, witness := f.Host(2), f.Host(3)
	doctor := func(patterns ...string) {
		t.Helper()
		r := takeLook(f, "doctor --admin "+two.Admin+","+f.Host(1).Admin)
		for _, pattern := range patterns {
			assert.Regexp(t, pattern, r.Stdout)
		}
	}
	all := func() {
		t.Helper()
		for _, line := range looks {
			r := takeLook(f, line)
			assert.Zero(t, r.Exit, "tierq %s: %s", line, r.Stderr)
		}
		takeLook(f, "shard check q0") // These two fail if a replica is missing.
		takeLook(f, "shard verify q0")
		c := tierqv1connect.NewMonitorServiceClient(http.DefaultClient, "http://"+f.Host(1).API)
		ctx, cancel := context.WithTimeout(t.Context(), lookWithin)
		defer cancel()
		overview, err := c.Overview(ctx, connect.NewRequest(&tierqv1.OverviewRequest{}))
		require.NoError(t, err)
		assert.NotEmpty(t, overview.Msg.Findings, "the console sees the trouble")
	}
	whole := func() {
		t.Helper()
		awaitLook(f, "doctor", `(?m)^\S+ +(warn|fail) |tierq: `, false)
	}

	t.Log("host 2 is frozen")
	two.Pause()
	frozen := time.Now()
	doctor(`hosts +warn +host 2 +full host silent`)
	assert.Less(t, time.Since(frozen), namedWithin)
	awaitLook(f, "doctor", `leader +fail|home-alive +warn`, false)
	doctor(`hosts +warn +host 2 `)
	all()
	assert.Contains(t, takeLook(f, "events --host 2").Stderr, "host 2 is silent")

	t.Log("the witness is frozen too")
	witness.Pause()
	awaitLook(f, "status", `3 +witness +no`, true)
	doctor(`leader +fail +q0/0 +no leader: bring back a majority of its hosts \(silent: hosts 2, 3\)`)
	described := takeLook(f, "queue describe q0")
	assert.Contains(t, described.Stderr, "partition 0 has no leader, so its counts may be out of date")
	assert.NotRegexp(t, `full +yes`, described.Stdout)
	for _, line := range []string{"status", "events", "queue usage", "shard digest q1"} {
		assert.Zero(t, takeLook(f, line).Exit, line)
	}
	for _, line := range []string{"host list", "queue list", "tenant list", "token list"} {
		r := takeLook(f, line)
		assert.Zero(t, r.Exit, line)
		assert.Contains(t, r.Stderr, "its list may be out of date", line)
	}
	for _, line := range []string{"replicate", "group list q0"} {
		assert.Contains(t, takeLook(f, line+" --timeout 3s").Stderr, "(silent: hosts 2, 3)", line)
	}
	two.Resume()
	witness.Resume()
	whole()

	t.Log("the peer port of host 2 is cut")
	listenElsewhere(f, two, "peer")
	awaitCut(f, `host 2: calls of hosts 1, 3 do not arrive at its peer port`)
	doctor(`ports +warn +host 2 .*listen.peer`)
	all()
	for _, line := range append(looks, "doctor") {
		lookAt(f, f.Host(1).API, line)
	}

	t.Log("the Raft port of host 2 is cut")
	listenElsewhere(f, two, "raft")
	awaitCut(f, `host 2: full host has no vote`)
	awaitLook(f, "doctor", `leader +fail`, false)
	doctor(`ports +warn +host 2 +full host has no vote.*listen.raft`, `copies +warn +q0/0 +only 1 disk`)
	all()
	listenElsewhere(f, two, "")
	whole()

	t.Log("the Raft port of the witness is cut")
	listenElsewhere(f, witness, "raft")
	awaitCut(f, `host 3: witness host has no vote`)
	doctor(`ports +warn +host 3 +witness host has no vote.*listen.raft`, `next-loss +warn +q0/0 +if host 1 stops`)
	all()
	page, err := f.Host(1).Get("/metrics")
	require.NoError(t, err)
	assert.Contains(t, string(page), `tierq_host_reachable{host="3",port="raft",role="witness"} 0`)
	listenElsewhere(f, witness, "")
	whole()
}
