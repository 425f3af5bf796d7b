//go:build linux && examples

package examples

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// situation is one row of the table that every kind of worker must pass.
type situation struct {
	name  string
	queue client.QueueSpec
	// group has a long lease unless the row is about leases, so that a busy machine costs no run.
	group client.GroupSpec
	play  func(*scene)
	// want has what becomes of the jobs of each action.
	want map[string]fate
	// except says why the row cannot apply to a kind of worker.
	except map[string]string
}

// fate is what becomes of a job: how often a handler starts it, how many attempts it uses, and whether it dies.
type fate struct {
	runs     between
	attempts int
	dead     bool
}

type between struct{ least, most int }

func exactly(n int) between { return between{n, n} }

const shortLease = 2 * time.Second

var (
	oneAttempt = client.GroupSpec{MaxAttempts: 1}
	// oneToken lets a key's job run only if its earlier deliveries have returned their token.
	oneToken = client.GroupSpec{MaxAttempts: 1, RatePerKey: client.Rate{Count: 1, Period: 24 * time.Hour}}

	endsTheJob = map[string]string{
		"work-command": "the runner kills the command at the time limit",
		"work-url":     "the runner closes the connection at the time limit",
	}
	knowsNoKinds = map[string]string{
		"work-command": "the command gets every kind", "work-url": "the application gets every kind",
	}
	hasNoTarget = map[string]string{
		"go": "a handler is a function", "python": "a handler is a function", "typescript": "a handler is a function",
	}
)

var situations = []situation{
	crash("one partition", client.QueueSpec{}, 2),
	crash("one partition", client.QueueSpec{}, 1),
	crash("four partitions", client.QueueSpec{Partitions: 4}, 2),
	crash("four partitions", client.QueueSpec{Partitions: 4}, 1),
	crash("key batches", client.QueueSpec{KeyOrder: true}, 2),
	crash("key batches", client.QueueSpec{KeyOrder: true}, 1),
	{
		name: "a success after the time limit, while the job is redelivered", group: client.GroupSpec{MaxAttempts: 2},
		play: succeedAfterTheLimit, want: map[string]fate{"work": {runs: exactly(1), attempts: 1}}, except: endsTheJob,
	},
	{
		name: "a success after the time limit of the last attempt", group: oneAttempt,
		play: succeedAfterTheLimit, want: map[string]fate{"work": {runs: exactly(1), attempts: 1}}, except: endsTheJob,
	},
	{
		name: "a success after a lost lease", group: client.GroupSpec{MaxAttempts: 1, Lease: shortLease},
		play: succeedAfterAFreeze, want: map[string]fate{"work": {runs: exactly(1), attempts: 1}},
	},
	{
		name: "a doubled signal to the process group", group: oneAttempt,
		play: signalTwice, want: map[string]fate{"work": {runs: exactly(1)}},
	},
	{
		name: "a stop kills the handlers' child processes", group: oneToken,
		play: stopWithChildren, want: map[string]fate{"child": {runs: exactly(2)}},
	},
	{
		name: "a canary knows a new kind", queue: client.QueueSpec{Partitions: 2}, group: oneToken,
		play: deployACanary, want: map[string]fate{"work": {runs: exactly(1)}}, except: knowsNoKinds,
	},
	{
		name: "no worker ever knows a kind", group: oneAttempt,
		play: neverKnowAKind, want: map[string]fate{"work": {runs: exactly(0), dead: true}}, except: knowsNoKinds,
	},
	{
		name: "a wrong target", group: oneToken,
		play: mendTheTarget, want: map[string]fate{"work": {runs: exactly(1)}}, except: hasNoTarget,
	},
	{
		name: "a target that is down", group: oneToken,
		play: restartTheTarget, want: map[string]fate{"work": {runs: exactly(1)}},
		except: with(hasNoTarget, "work-command", "the runner exits if it cannot start the command"),
	},
	{
		name:  "a failure can be read, and a redrive keeps the idempotency key",
		group: client.GroupSpec{MaxAttempts: 2, DeadLetterQueue: deadLetters},
		play:  failAndRedrive, want: map[string]fate{"fail": {runs: exactly(3), attempts: 2}},
	},
}

func with(reasons map[string]string, kind, reason string) map[string]string {
	reasons = maps.Clone(reasons)
	reasons[kind] = reason
	return reasons
}

// TestSituations demands of every kind of worker that a job pays only for its own failures.
func TestSituations(t *testing.T) {
	stage := newStage(t)
	var all sync.WaitGroup
	room := make(chan struct{}, 30) // Scenes mostly wait, so many more run at once than -parallel allows.
	for i, row := range situations {
		for _, kind := range workerKinds {
			room <- struct{}{}
			all.Go(func() {
				defer func() { <-room }()
				t.Run(row.name+"/"+kind, func(t *testing.T) {
					if why := row.except[kind]; why != "" {
						t.Skip(why)
					}
					s := stage.newScene(t, fmt.Sprint(kind, "-", i), kind, row)
					row.play(s)
					s.check(row.want)
				})
			})
		}
	}
	all.Wait()
}

// crash has one job among 16 kill the process that runs it, again and again. A job may be lost three times for free.
func crash(layout string, queue client.QueueSpec, attempts int) situation {
	keys, together := 16, 16
	if queue.KeyOrder {
		keys, together = 8, 8 // Half of the jobs wait behind another job, and one of them behind the culprit.
	} else if queue.Partitions > 1 {
		together = 8 // A worker may keep some of its places for partitions that have no further job.
	}
	return situation{
		name: fmt.Sprintf("a crash among 16, %s, max-attempts %d", layout, attempts), queue: queue,
		group: client.GroupSpec{MaxAttempts: uint32(attempts), Lease: shortLease, KeyBatches: queue.KeyOrder},
		want: map[string]fate{
			"crash": {runs: between{attempts + 1, attempts + 3}, attempts: attempts, dead: true},
			"work":  {runs: between{1, 4}},
		},
		play: func(s *scene) {
			s.enqueue(keys, slices.Insert(slices.Repeat([]string{"work"}, 15), 3, "crash")...)
			s.supervise()
			s.out.await(s.t, "started", together)
			s.openGate()
		},
	}
}

func succeedAfterTheLimit(s *scene) {
	s.enqueue(1, "work")
	s.start("TIME_LIMIT_MS=200")
	s.awaitEach("has failed, and is dead or has come again", func(j *tierqv1.Job) bool {
		return j.State == tierqv1.JobState_JOB_STATE_DEAD || len(j.History) > 1 ||
			len(j.History) == 1 && j.State == tierqv1.JobState_JOB_STATE_IN_FLIGHT
	})
	s.openGate()
	s.awaitEach("is finished", inState(tierqv1.JobState_JOB_STATE_FINISHED))
}

func succeedAfterAFreeze(s *scene) {
	s.enqueue(1, "work")
	worker := s.start()
	s.out.await(s.t, "started", 1)
	require.NoError(s.t, worker.Signal(syscall.SIGSTOP))
	s.awaitEach("is dead", inState(tierqv1.JobState_JOB_STATE_DEAD))
	if s.openGate(); s.usesRunner() { // The job is another process, which is not frozen.
		s.out.await(s.t, "done", 1)
	}
	require.NoError(s.t, worker.Signal(syscall.SIGCONT))
	s.awaitEach("is finished", inState(tierqv1.JobState_JOB_STATE_FINISHED))
}

func signalTwice(s *scene) {
	s.enqueue(4, "work", "work", "work", "work")
	worker := s.start()
	s.out.await(s.t, "started", 4)
	for range 2 {
		require.NoError(s.t, syscall.Kill(-worker.PID(), syscall.SIGTERM))
		<-time.After(100 * time.Millisecond) // The kernel would merge two signals that come at once.
	}
	s.openGate()
	worker.awaitSuccess()
}

// stopWithChildren signals every process, as systemd does by default. The children get the signal first.
func stopWithChildren(s *scene) {
	s.enqueue(4, "child", "child", "child", "child")
	worker := s.start()
	s.out.await(s.t, "child", 4)
	for child := range s.out.of("child") {
		pid, err := strconv.Atoi(child)
		require.NoError(s.t, err)
		require.NoError(s.t, syscall.Kill(pid, syscall.SIGTERM))
	}
	worker.stop()
	s.openGate()
	s.start()
}

func deployACanary(s *scene) {
	s.enqueue(20, slices.Repeat([]string{"work"}, 20)...)
	s.openGate()
	s.start("KIND=old")
	s.awaitEach("has met the old worker", unhandled(`unknown kind "task"`))
	s.start()
}

func neverKnowAKind(s *scene) {
	s.enqueue(1, "work")
	s.start("KIND=old", "UNKNOWN_KIND_MS=2000")
}

func mendTheTarget(s *scene) {
	s.enqueue(8, slices.Repeat([]string{"work"}, 8)...)
	s.openGate()
	right, cause := s.target, "status 127"
	s.target = []string{"--", "sh", "-c", "testdata/misspelt.sh"}
	if s.kind == "work-url" {
		s.target, cause = []string{"--url", "http://" + s.listen + "/jobs"}, "status 30"
	}
	wrong := s.start()
	s.awaitEach("has met the wrong target", unhandled("the target is down: .*"+cause))
	wrong.stop()
	assert.Contains(s.t, wrong.log(), cause)
	s.target = right
	s.start()
}

func restartTheTarget(s *scene) {
	s.openGate()
	s.start()
	s.enqueue(1, "work")
	s.awaitEach("is finished", inState(tierqv1.JobState_JOB_STATE_FINISHED))
	s.application.Kill()
	s.enqueue(32, slices.Repeat([]string{"work"}, 32)...)
	rig.Eventually(s.t, exampleWithin, "a job has met no application", rig.Sparingly(func() error {
		if slices.ContainsFunc(s.jobs, func(j *track) bool { return unhandled("the target is down: ")(s.look(j)) }) {
			return nil
		}
		return rig.ErrNotYet
	}))
	s.startApplication()
}

func failAndRedrive(s *scene) {
	s.enqueue(1, "fail")
	worker, job := s.start(), s.jobs[0]
	s.awaitEach("is in the dead-letter queue", func(j *tierqv1.Job) bool { return j.Queue == deadLetters })
	letter := s.look(job)
	require.Len(s.t, letter.History, 2)
	for i, attempt := range letter.History {
		assert.EqualValues(s.t, i+1, attempt.Attempt)
		assert.Contains(s.t, attempt.Reason, "no such account")
		assert.Regexp(s.t, s.failingLine(), attempt.Detail)
		assert.NotEmpty(s.t, attempt.Consumer)
	}
	assert.Contains(s.t, worker.log(), job.id)

	s.openGate()
	_, err := s.admin.StartRedrive(s.t.Context(), &tierqv1.StartRedriveRequest{Queue: s.queue, Group: "workers"})
	require.NoError(s.t, err)
	s.out.await(s.t, "done", 1)
	ids := map[string]bool{}
	for _, run := range s.runsOf(job) {
		ids[run.id] = true
		assert.Equal(s.t, letter.IdempotencyKey, run.idempotencyKey)
	}
	assert.Contains(s.t, ids, job.id)
	assert.Len(s.t, ids, 2, "the redrive gives the job a new id")
}
