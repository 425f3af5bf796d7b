//go:build linux && examples

package examples

import (
	"fmt"
	"io"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	places     = 32
	drillLease = 15 * time.Second
)

// drill is one fleet, on which each kind of worker has a queue.
type drill struct {
	*rig.Fleet
	admin             *client.Client
	limits, tokenFile string
	teams             []*team
	short, long       int // the jobs that each team has got
}

// team is the producer and the worker of one queue.
type team struct {
	queue            string
	work             func() *exec.Cmd
	producer, worker program
	input            io.WriteCloser
	out              transcript
	attempts, twice  int // until the present step
}

// TestDrill takes the workers of all languages through the same faults, side by side.
func TestDrill(t *testing.T) {
	d := newDrill(t)
	d.expireToken()
	d.endStep("the token expires", true)

	home := d.home()
	d.amid(300, home.Kill)
	d.goOnWithout(home, d.short-places)
	d.restart(home)
	d.endStep("kill -9 of a home", false)

	d.feedLong(1)
	d.feed(150, "") // Meanwhile the home records the long job's lease.
	d.awaitDone(d.short - places)
	home = d.home()
	d.amid(400, home.Pause)
	d.goOnWithout(home, d.short)
	home.Resume()
	d.awaitCopies()
	d.endStep("a frozen host", false)

	d.feedLong(1)
	for _, h := range d.Hosts {
		d.amid(200, h.Stop)
		d.restart(h)
	}
	d.endStep("a rolling restart", true)

	d.limitKey()
	d.endStep("a key answers 429", true)

	d.awaitJobs(d.short + d.long) // A stop would hand a long job to the next worker.
	d.amid(200, d.deploy)
	d.endStep("SIGTERM of the worker", true)
	d.checkAccounts()
}

func newDrill(t *testing.T) *drill {
	programs := drillPrograms(install(t))
	f, operator := rig.StartWithTokens(t, 2, "")
	require.NoError(t, operator.PutTenant(t.Context(), &tierqv1.Tenant{Name: "team"}))
	f.SetTenant("team")
	d := &drill{Fleet: f, limits: t.TempDir(), tokenFile: filepath.Join(t.TempDir(), "token"),
		admin: f.Client(client.Options{Token: rig.OperatorToken})}
	for _, queue := range workerKinds {
		_, err := d.admin.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: queue, Partitions: 4})
		require.NoError(t, err)
		d.CreateGroup(d.admin, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers", HomeHost: 1,
			Config: &tierqv1.GroupConfig{LeaseMs: uint64(drillLease.Milliseconds()), Fair: true}})
		m := &team{queue: queue, work: func() *exec.Cmd { return programs[queue]("work", queue) }}
		d.teams = append(d.teams, m)
	}
	d.useRunner(d.teams[3], "--hold-for", "1s", "--", "sh", "testdata/drill.sh")
	app := httptest.NewServer(application(d.limits, &d.teams[4].out))
	t.Cleanup(app.Close)
	d.useRunner(d.teams[4], "--url", app.URL)
	programs["work-command"], programs["work-url"] = programs["go"], programs["go"]
	d.awaitCopies()

	d.writeToken(time.Hour)
	for _, m := range d.teams {
		cmd := programs[m.queue]("produce", m.queue)
		var err error
		m.input, err = cmd.StdinPipe()
		require.NoError(t, err)
		m.producer = d.start(m, cmd)
	}
	return d
}

func (d *drill) useRunner(m *team, target ...string) {
	args := append([]string{"work", m.queue, "--group", "workers", "--concurrency", fmt.Sprint(places)}, target...)
	m.work = func() *exec.Cmd { return exec.Command(rig.Program(d.T), args...) }
}

func (d *drill) start(m *team, cmd *exec.Cmd) program {
	return startProgram(d.T, d.Fleet, cmd, &m.out, "TIERQ_TOKEN_FILE="+d.tokenFile, "DRILL_LIMITS="+d.limits)
}

func (d *drill) writeToken(life time.Duration) string {
	token := d.NewToken(d.admin, &tierqv1.Token{Tenant: d.Tenant, Roles: []string{"produce", "consume"},
		ExpiresUnixMs: uint64(time.Now().Add(life).UnixMilli())})
	require.NoError(d.T, os.WriteFile(d.tokenFile+".new", []byte(token+"\n"), 0o600))
	require.NoError(d.T, os.Rename(d.tokenFile+".new", d.tokenFile))
	return token
}

// expireToken starts the workers with a token that expires amid their jobs, and is replaced only afterwards.
func (d *drill) expireToken() {
	const life = 8 * time.Second
	soon := time.After(life - 2*time.Second)
	c := d.Client(client.Options{Token: d.writeToken(life)})
	for _, m := range d.teams {
		m.worker = d.start(m, m.work())
	}
	<-soon
	d.feedLong(2)
	d.feed(250, "")
	rig.Eventually(d.T, exampleWithin, "the token has expired", func() error {
		if _, err := c.ListQueues(d.T.Context(), ""); !code.Is(err, code.TokenExpired) {
			return fmt.Errorf("the answer is %v", err)
		}
		return nil
	})
	d.writeToken(time.Hour)
}

// limitKey lets one key's service answer 429 until the jobs of all other keys are done.
func (d *drill) limitKey() {
	file := filepath.Join(d.limits, "limited")
	require.NoError(d.T, os.WriteFile(file, nil, 0o600))
	d.feed(20, "limited")
	d.feed(80, "")
	d.awaitDone(d.short - 20)
	for _, m := range d.teams {
		m.out.await(d.T, "held", 1)
	}
	require.NoError(d.T, os.Remove(file))
}

func (d *drill) deploy() {
	for _, m := range d.teams {
		require.NoError(d.T, m.worker.Signal(syscall.SIGTERM))
	}
	for _, m := range d.teams {
		m.worker.awaitSuccess()
		m.worker = d.start(m, m.work())
	}
}

func (d *drill) send(name string, takes time.Duration, key string) {
	if key == "" {
		key = name
	}
	for _, m := range d.teams {
		_, err := fmt.Fprintln(m.input, name, takes.Seconds(), key)
		require.NoError(d.T, err, m.queue)
	}
}

// feed gives each producer jobs of half a second. Without a key, each job has its own.
func (d *drill) feed(jobs int, key string) {
	for range jobs {
		d.short++
		d.send(fmt.Sprint(d.short), time.Second/2, key)
	}
}

func (d *drill) feedLong(jobs int) {
	for range jobs {
		d.long++
		d.send(fmt.Sprint("long", d.long), 3*drillLease, "")
	}
}

// amid lets a fault hit while the workers and the producers are busy.
func (d *drill) amid(jobs int, fault func()) {
	d.awaitDone(d.short - places)
	d.awaitCopies()
	d.feed(jobs-50, "")
	d.awaitDone(d.short - (jobs - 50) + 1)
	d.feed(50, "")
	fault()
}

// goOnWithout waits for so many jobs while a host is away. On a starved machine the other full host can be out of sync
// at the fault. That second fault ends only when the host returns, so the wait is cut short; all bounds still hold.
func (d *drill) goOnWithout(away *rig.Host, jobs int) {
	left := d.Other(away)
	c := d.Client(client.Options{Addrs: []string{left.API}, Token: rig.OperatorToken, CallTimeout: time.Second})
	err := rig.Poll(drillLease/2, rig.Sparingly(func() error {
		for _, m := range d.teams {
			q, err := c.DescribeQueue(d.T.Context(), m.queue)
			if err != nil {
				return err
			}
			for _, p := range q.GetPartitions() {
				if p.LeaderHost != left.ID {
					return fmt.Errorf("partition %d of %s has no new leader", p.Number, m.queue)
				}
			}
		}
		return nil
	}))
	if err != nil {
		d.T.Logf("host %d returns early, because host %d cannot lead: %v", away.ID, left.ID, err)
		return
	}
	d.awaitDone(jobs)
}

// home returns the host that has the most homes.
func (d *drill) home() *rig.Host {
	homes := map[uint64]int{}
	for _, m := range d.teams {
		for _, p := range d.group(m).GetPartitions() {
			homes[p.HomeHost]++
		}
	}
	return slices.MaxFunc(d.Full(), func(a, b *rig.Host) int { return homes[a.ID] - homes[b.ID] })
}

func (d *drill) group(m *team) (g *tierqv1.Group) {
	rig.Eventually(d.T, exampleWithin, "the group is described", func() error {
		groups, err := d.admin.ListGroups(d.T.Context(), m.queue)
		if err == nil {
			g = groups[0]
		}
		return err
	})
	return g
}

func (d *drill) restart(h *rig.Host) {
	h.Restart()
	d.awaitCopies()
}

func (d *drill) awaitCopies() {
	d.AwaitReady()
	for _, m := range d.teams {
		awaitCopiesOf(d.T, m.queue, func(queue string) (*tierqv1.Queue, error) {
			return d.admin.DescribeQueue(d.T.Context(), queue)
		})
	}
}

// awaitDone waits until each worker has done so many short jobs.
func (d *drill) awaitDone(jobs int) {
	d.T.Helper()
	for _, m := range d.teams {
		rig.Eventually(d.T, exampleWithin, fmt.Sprint(m.queue, " has done ", jobs), func() error {
			done := m.out.of("done")
			if maps.DeleteFunc(done, func(job string, _ int) bool { return job[0] == 'l' }); len(done) < jobs {
				return fmt.Errorf("%d are done, and %d confirmed", len(done), len(m.out.of("confirmed")))
			}
			return nil
		})
	}
}

func (d *drill) awaitJobs(jobs int) {
	for _, m := range d.teams {
		m.out.await(d.T, "done", jobs)
	}
}

// endStep waits for the acks of the step's short jobs, and checks what the step has cost.
func (d *drill) endStep(step string, planned bool) {
	d.T.Helper()
	d.awaitDone(d.short)
	for _, m := range d.teams {
		var g *tierqv1.Group
		rig.Eventually(d.T, exampleWithin, m.queue+": each job that is done is acked", rig.Sparingly(func() error {
			if g = d.group(m); int(g.Acked) < len(m.out.of("done")) {
				return fmt.Errorf("%d are", g.Acked)
			}
			return nil
		}))
		attempts, twice := int(g.RetriesTotal)-m.attempts, -m.twice
		for _, n := range m.out.of("done") {
			twice += n - 1
		}
		m.attempts, m.twice = m.attempts+attempts, m.twice+twice
		d.T.Logf("%s %-22s %-13s %2d attempts used, %2d jobs done twice",
			time.Now().Format(time.TimeOnly), step, m.queue, attempts, twice)
		if assert.LessOrEqual(d.T, twice, places, "%s: %s", m.queue, step); planned {
			assert.Zero(d.T, twice, "%s: jobs done twice: %s", m.queue, step)
			assert.Zero(d.T, attempts, "%s: attempts used: %s", m.queue, step)
		}
	}
}

func (d *drill) checkAccounts() {
	require.Equal(d.T, []int{2000, 4}, []int{d.short, d.long})
	for _, m := range d.teams {
		require.NoError(d.T, m.input.Close())
		m.producer.awaitSuccess()
		g, confirmed := d.group(m), slices.Sorted(maps.Keys(m.out.of("confirmed")))
		assert.Equal(d.T, confirmed, slices.Sorted(maps.Keys(m.out.of("done"))), m.queue)
		assert.Equal(d.T, []uint64{uint64(d.short + d.long), 0, 0}, []uint64{g.Acked, g.Unfinished, g.DeadTotal},
			"%s: each job is stored once", m.queue)
		for i := 1; i <= d.long; i++ {
			assert.Equal(d.T, 1, m.out.of("started")[fmt.Sprint("long", i)], "%s: starts of long job %d", m.queue, i)
		}
	}
}
