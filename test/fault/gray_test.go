//go:build linux && integration

package fault

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var grayFaultFlag = flag.Duration("gray-fault", 0,
	"the least duration of each fault in TestFaultGrayResume; with it the test prints its timings")

// The doctor's output must contain these words, in either case.
const (
	causeHungDisk = "disk of host 1"
	causeCutLink  = "hosts 1 and 2"
)

// grayPlacements has the partitions of each kind of user's queues: every pair of leader and home at hosts 1 and 2, and
// a queue whose one consumer needs both hosts.
var grayPlacements = [][]placement{{{1, 1}}, {{1, 2}}, {{2, 1}}, {{2, 2}}, {{1, 1}, {2, 2}}}

// TestFaultGrayResume hangs the disk of host 1, or cuts the link between hosts 1 and 2, under running users of each
// kind. While the fault lasts, all users go on in all partitions, a group can be moved away from host 1, and the doctor
// names the cause at every full host. Nothing that was acknowledged is lost. Without -heavy, each layout gets one of
// the two faults.
func TestFaultGrayResume(t *testing.T) {
	rig.NeedsProcesses(t)
	if !rig.Flags.Drills {
		t.Skip("runs with -drills")
	}
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skipf("needs a balancer: %v: install haproxy", err)
	}
	// Each round gives the number of full hosts for each fault. Four such fleets at once would starve each other on two
	// cores.
	rounds := []struct{ disk, link int }{{3, 2}, {2, 3}}
	for i, full := range rounds[:rig.Size(1, len(rounds))] {
		t.Run(fmt.Sprint("round ", i+1), func(t *testing.T) {
			t.Run(fmt.Sprintf("hung disk, %d full", full.disk), func(t *testing.T) {
				t.Parallel()
				resumeBesideHungDisk(t, full.disk)
			})
			t.Run(fmt.Sprintf("cut link, %d full", full.link), func(t *testing.T) {
				t.Parallel()
				resumeBesideCutLink(t, full.link)
			})
		})
	}
}

func resumeBesideHungDisk(t *testing.T, full int) {
	f := rig.LayFleet(t, full, 3-full)
	sick := f.Host(1)
	disk := sick.MountDisk()
	g := startGrayFleet(f)
	require.NoError(t, healthOf(sick))
	g.begin(disk.Hang)
	g.check("health fails", func(t *testing.T) {
		rig.Eventually(t, rig.ReadyWithin, "/health of host 1 answers 503", func() error {
			if err := healthOf(sick); err == nil || !strings.HasPrefix(err.Error(), "503") {
				return fmt.Errorf("its error is %v", err)
			}
			return nil
		})
		g.measured(t, "/health fails after %v", g.elapsed())
	})
	g.checkDuringFault(causeHungDisk, f.Full()[1:])
	disk.Thaw()
	rig.Eventually(t, rig.ReadyWithin, "/health of host 1 is back", func() error { return healthOf(sick) })
	g.verify()
}

func resumeBesideCutLink(t *testing.T, full int) {
	lan := rig.NewLAN(t)
	f := lan.LayFleet(full)
	g := startGrayFleet(f)
	g.begin(func() { lan.Cut(f.Host(1), f.Host(2)) })
	g.checkDuringFault(causeCutLink, f.Full())
	lan.Heal()
	g.verify()
}

// grayFleet is a fleet with running users.
type grayFleet struct {
	*rig.Fleet
	admin  *client.Client
	queues []*grayQueue
	byKind map[string][]*grayQueue
	// moved is the queue whose group is moved by hand. It belongs to no kind: the move would hide that the fleet does
	// not replace the home by itself.
	moved *grayQueue

	began  time.Time // the fault
	checks sync.WaitGroup
}

func startGrayFleet(f *rig.Fleet) *grayFleet {
	f.StartAll()
	g := &grayFleet{Fleet: f, admin: f.Client(client.Options{}), byKind: map[string][]*grayQueue{}}
	for _, kind := range []userKind{goUsers(f), plainUsers(f), sqsUsers(f)} {
		for _, places := range grayPlacements {
			g.byKind[kind.name] = append(g.byKind[kind.name], newGrayQueue(f, kind, places...))
		}
		g.queues = append(g.queues, g.byKind[kind.name]...)
	}
	require.NoError(f.T, forEachQueue(g.queues, func(q *grayQueue) error { return q.create(g.admin) }))
	// This queue's leader must stay on host 2, because a home that is cut off from its leader is replaced. The fleet
	// balances leaders in the order of their shards, so the queue is created last.
	g.moved = newGrayQueue(f, userKind{"moved", goUsers(f).start}, placement{leader: 2, home: 1})
	require.NoError(f.T, g.moved.create(g.admin))
	g.queues = append(g.queues, g.moved)
	for _, q := range g.queues {
		q.kind.start(q)
	}
	return g
}

// begin starts the fault once all queues flow and are in place. The fleet spreads leaders again after some seconds, so
// the placements are checked last.
func (g *grayFleet) begin(fault func()) {
	require.NoError(g.T, awaitFlowOfAll(g.queues, 1, g.Full()))
	rig.Eventually(g.T, rig.ReadyWithin, "leaders and homes are in place", rig.Sparingly(func() error {
		return forEachQueue(g.queues, func(q *grayQueue) error { return q.place(g.admin) })
	}))
	for _, q := range g.queues {
		q.account.ResetGaps()
	}
	fault()
	g.T.Log("the fault begins at", time.Now().UTC().Format(time.StampMilli))
	g.began = time.Now()
}

// check runs a subtest beside the other checks, so that each one has its own result and its own timing.
func (g *grayFleet) check(name string, test func(*testing.T)) {
	g.checks.Go(func() { g.T.Run(name, test) })
}

// checkDuringFault runs the checks that both faults share, and returns when all checks have ended. The given hosts
// have working disks.
func (g *grayFleet) checkDuringFault(cause string, writing []*rig.Host) {
	g.check("group move", g.moveGroup)
	for _, h := range g.Full() {
		g.check(fmt.Sprint("doctor at host ", h.ID), func(t *testing.T) { g.awaitCause(t, h, cause) })
	}
	var stuck atomic.Bool
	for kind, queues := range g.byKind {
		g.check(kind+" resumes", func(t *testing.T) {
			if !assert.NoError(t, awaitFlowOfAll(queues, 8, writing)) {
				stuck.Store(true)
			}
		})
	}
	g.checks.Wait()
	if stuck.Load() {
		return
	}
	// A queue may have flowed only until the fleet acted on the fault.
	<-time.After(*grayFaultFlag - g.elapsed())
	if assert.NoError(g.T, awaitFlowOfAll(g.queues, 1, writing), "at the end of the fault") {
		g.measureGaps()
	}
}

// moveGroup gives the command at once, before the fleet has replaced the home.
func (g *grayFleet) moveGroup(t *testing.T) {
	to := g.Host(2)
	r := rig.CLI(t, rig.CLITime, nil, "group", "move", g.moved.name, rig.SQSGroup, "2", "--addr", to.API,
		"--timeout", rig.ReadyWithin.String())
	require.Zero(t, r.Exit, "%s%s", r.Stdout, r.Stderr)
	g.measured(t, "group move has ended after %v", g.elapsed())
	rig.Eventually(t, rig.ReadyWithin, "host 2 is the home", func() error {
		stats, err := to.Stats(g.moved.name)
		if err == nil && stats.Partitions[0].Groups[0].HomeHost != to.ID {
			return fmt.Errorf("host %d is", stats.Partitions[0].Groups[0].HomeHost)
		}
		return err
	})
}

// awaitCause runs the doctor at one host, again and again, until it names the cause.
func (g *grayFleet) awaitCause(t *testing.T, h *rig.Host, cause string) {
	var asked time.Duration
	rig.Eventually(t, rig.ReadyWithin, fmt.Sprintf("the doctor says %q", cause), rig.Sparingly(func() error {
		asked = g.elapsed()
		r := rig.CLI(t, rig.CLITime, nil, "doctor", "--addr", h.API)
		if !strings.Contains(strings.ToLower(r.Stdout), cause) {
			return fmt.Errorf("it exits with %d, and begins:\n%.1500s\n%s", r.Exit, r.Stdout, r.Stderr)
		}
		return nil
	}))
	g.measured(t, "the doctor at host %d names the cause after %v, in a run begun at %v (target 10s)", h.ID,
		g.elapsed(), asked)
}

// measureGaps prints the longest gaps of each kind since the fault began. A gap includes userPace.
func (g *grayFleet) measureGaps() {
	for _, kind := range slices.Sorted(maps.Keys(g.byKind)) {
		var publish, deliver time.Duration
		var publishIn, deliverIn string
		for _, q := range g.byKind[kind] {
			p, d := q.account.Gaps()
			if p > publish {
				publish, publishIn = p, q.name
			}
			if d > deliver {
				deliver, deliverIn = d, q.name
			}
		}
		g.measured(g.T, "%s: longest gap of publishes %v (%s), of deliveries %v (%s) (target 5s)", kind,
			publish.Round(time.Millisecond), publishIn, deliver.Round(time.Millisecond), deliverIn)
	}
}

func (g *grayFleet) elapsed() time.Duration { return time.Since(g.began).Round(time.Millisecond) }

func (g *grayFleet) measured(t *testing.T, format string, args ...any) {
	t.Helper()
	if *grayFaultFlag > 0 {
		_, cell, _ := strings.Cut(g.T.Name(), "/")
		account.Measured(t, "%s: %s", cell, fmt.Sprintf(format, args...))
	}
}

// verify checks after the fault that all queues still flow, and that their accounts add up.
func (g *grayFleet) verify() {
	require.NoError(g.T, awaitFlowOfAll(g.queues, 1, g.Full()), "after the fault")
	for _, q := range g.queues {
		q.stopProducer()
	}
	for _, q := range g.queues {
		q.verify()
	}
}

func awaitFlowOfAll(queues []*grayQueue, more int, hosts []*rig.Host) error {
	return forEachQueue(queues, func(q *grayQueue) error { return q.awaitFlow(more, hosts) })
}

// forEachQueue calls do for all queues at once.
func forEachQueue(queues []*grayQueue, do func(*grayQueue) error) error {
	errs := make([]error, len(queues))
	var running sync.WaitGroup
	for i, q := range queues {
		running.Go(func() { errs[i] = do(q) })
	}
	running.Wait()
	return errors.Join(errs...)
}
